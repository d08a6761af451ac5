# The domain for filter.yaml. Copy this file into ../envoy/domains, and apply that folder with rlserver envoy apply.
# See docs/guides/envoy.md#count-by-the-response.
domain: responses
policies: true # API keys are stored as hashes
charge: allowed # a denied request costs nothing
descriptors:
  - key: count
    value: logins
    descriptors:
      - key: masked_remote_address
        rate_limit: {name: logins, requests_per_unit: 5, unit: minute, unit_multiplier: 15, algo: sliding-log}
  - key: api_key
    rate_limit: {name: calls, requests_per_unit: 1000, unit: day}
