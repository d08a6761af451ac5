# The three limits are of different kinds, so one RL.CHECK charges all three or none.
policies:
  - {name: requests, limit: 60, window: 1m}
  - {name: tokens, limit: 10000, window: 1m, cost: tokens}
  - {name: streams, limit: 2, window: 30s, algo: concurrency}
