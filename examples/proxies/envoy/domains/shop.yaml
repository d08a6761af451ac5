# The limits for the descriptors that ../envoy.yaml sends.
domain: shop
descriptors:
  # Without a value, each address has its own count.
  - key: remote_address
    rate_limit: {name: per-address, unit: minute, requests_per_unit: 600}

  - key: api_key
    rate_limit: {name: per-key, unit: hour, requests_per_unit: 10000}

  - key: route
    value: login
    descriptors:
      - key: remote_address
        rate_limit: {name: login, unit: minute, requests_per_unit: 5}
