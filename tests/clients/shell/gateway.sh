#!/bin/sh
# Asks for a decision for each key on standard input. Takes a gateway's address and a login.
export REDISCLI_AUTH="$3"
while read -r key; do
    if reply=$(timeout 1 redis-cli -e --csv -h "${1%:*}" -p "${1#*:}" --user "$2" RL.ALLOW "$key" 10 1d); then
        echo "allowed ${reply%%,*}"
    else
        echo "error $?"
    fi
done
