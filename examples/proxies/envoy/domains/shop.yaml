# The domain that ../envoy.yaml names. Its calls are decided by the cluster's policies.
domain: shop
policies: true

# Only the budget of tokens in envoy.yaml needs this rule. Without a value, each key has its own count.
descriptors:
  - key: budget
    value: tokens
    descriptors:
      - key: api_key
        rate_limit: {name: tokens, unit: day, requests_per_unit: 100000}
