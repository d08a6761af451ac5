policies:
  # For the tests in client/python and client/node.
  - {name: free, tier: free, endpoint: GET /items, attr: {team: "7", address: 192.0.2.0/24}, limit: 5, window: 1d}
  - {name: tokens, tier: llm, scope: tokens, limit: 100, window: 365d, cost: tokens}
  - {name: streams, tier: llm, scope: streams, limit: 2, window: 3s, algo: concurrency}
  - {name: short, tier: mounted, endpoint: POST /short, limit: 1, window: 365d}
  - {name: middle, tier: mounted, endpoint: POST /v1/middle, limit: 1, window: 365d}
  - {name: long, tier: mounted, endpoint: POST /api/v1/long, limit: 1, window: 365d}
  - {name: total, tier: mounted, scope: total, limit: 100, window: 365d}
  - {name: static, tier: mounted, endpoint: /static/**, exempt: true}
  - {name: credits, tier: metered, endpoint: POST /embed, cost: price, limit: 4, overage: 20, window: 365d, algo: fixed-window}
  - {name: embed, tier: metered, endpoint: POST /embed, price: 5}
  - {name: app-requests, tier: app, limit: 1000, window: 365d}
  - {name: app-tokens, tier: app, scope: tokens, cost: tokens, limit: 10000, window: 365d}
  - {name: app-credits, tier: app, scope: total, cost: price, limit: 10000, window: 365d}
  - {name: app-reports, tier: app, endpoint: POST /reports, price: 50}
  - {name: app-logins, tier: app, scope: rates, endpoint: POST /signin, cost: failures, limit: 5, window: 15m, algo: sliding-log}
  - {name: app-slots, tier: app, scope: streams, endpoint: /slot, limit: 1, window: 1h, algo: concurrency}
  # For middleware_test.go.
  - {name: login, endpoint: POST /login, limit: 1, window: 365d}
  - {name: search, scope: search, endpoint: /search, per: [client, query.q], limit: 1, window: 365d}
  - {name: cafe, endpoint: /café, limit: 1, window: 365d}
  - {name: gold, tier: gold, limit: 10, window: 365d}
  - {name: teams, endpoint: /teams, per: team, limit: 1, window: 365d}
  - {name: blocked, scope: blocks, attr: {address: 203.0.113.0/24}, limit: 0}
  - {name: inner, tier: inner, limit: 3, window: 365d}
  - {name: work, endpoint: /work, limit: 1, window: 1h, algo: concurrency}
  - {name: paced, endpoint: /paced, limit: 1, window: 500ms, burst: 5, algo: leaky-bucket}
  - {name: month, endpoint: /month, limit: 1000, window: 1mo, algo: fixed-window}
  - {name: site, endpoint: /site, per: host, limit: 1, window: 365d}
  - {name: shop, endpoint: /shop, attr: {host: shop.example}, limit: 1, window: 365d}
  - {name: slots, endpoint: /slots, limit: 2, window: 30s, algo: concurrency}
  - {name: slots-rate, endpoint: /slots, scope: rates, tier: slow, limit: 1, window: 1h}
  # For the middleware in client/python/tests.
  - {name: py-requests, tier: py, scope: total, limit: 1000, window: 365d}
  - {name: py-logins, tier: py, scope: rates, endpoint: POST /guess, cost: failures, limit: 5, window: 365d, algo: sliding-log}
  - {name: py-credits, tier: py, scope: tokens, cost: price, limit: 10000, window: 365d}
  - {name: py-reports, tier: py, endpoint: POST /reports, price: 50}
