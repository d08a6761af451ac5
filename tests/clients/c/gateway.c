/* Asks for a decision for each key on standard input. Takes a gateway's address and a login. */
#include <hiredis/hiredis.h>
#include <stdio.h>

int main(int argc, char **argv) {
    const struct timeval timeout = {.tv_usec = 200000};
    char host[256], key[256];
    int port;
    if (argc != 4 || sscanf(argv[1], "%255[^:]:%d", host, &port) != 2) return 2;

    redisContext *c = NULL;
    while (scanf("%255s", key) == 1) {
        if (c == NULL || c->err) { /* a connection is unusable after an error */
            redisFree(c);
            if ((c = redisConnectWithTimeout(host, port, timeout)) == NULL) return 1;
            redisSetTimeout(c, timeout);
            freeReplyObject(redisCommand(c, "AUTH %s %s", argv[2], argv[3]));
        }
        redisReply *reply = redisCommand(c, "RL.ALLOW %s 10 1d", key);
        if (reply == NULL || reply->type == REDIS_REPLY_ERROR)
            printf("error %s\n", reply ? reply->str : c->errstr);
        else
            printf("allowed %lld\n", reply->element[0]->integer);
        freeReplyObject(reply);
        fflush(stdout);
    }
    redisFree(c);
}
