import sys

from redis.cluster import RedisCluster

redis = RedisCluster(host=sys.argv[1], port=int(sys.argv[2]), decode_responses=True)

# RedisCluster refuses a name with two dots, and cannot choose a node for a command without a key.
redis.execute_command("RL.POLICYSET", "pro", "LIMIT", 100, "WINDOW", "1s", "TIER", "pro")
redis.execute_command("RL.CLIENTSET", "acme", "TIER", "pro")
cursor, policies = redis.execute_command("RL.POLICYLIST", target_nodes=redis.get_random_node())
print(policies)
print("deleted", redis.execute_command("RL.CLIENTDEL", "acme"), redis.execute_command("RL.POLICYDEL", "pro"))
redis.close()
