# The policies of a small service, for the suite replay.
policies:
  - {name: office, exempt: true, attr: {address: [198.51.100.0/24, "2001:db8:1::/48"]}}
  - {name: probes, exempt: true, endpoint: [GET /health, GET /ready]}
  - {name: abuse, limit: 0, scope: blocks, attr: {address: [203.0.113.0/24]}}
  - {name: anonymous, limit: 60, window: 1m}
  - {name: free, tier: free, limit: 600, window: 1m}
  - {name: pro, tier: [pro, enterprise], limit: 6000, window: 1m}
  - {name: logins, scope: logins, endpoint: "POST /login*", per: address, prefix4: 24, prefix6: 48, limit: 20, window: 15m}
  - {name: free-month, scope: quota, bucket: monthly, tier: free, limit: 10000, window: 1mo, algo: fixed-window}
  - {name: pro-month, scope: quota, bucket: monthly, tier: pro, limit: 1000000, window: 1mo, algo: fixed-window}
