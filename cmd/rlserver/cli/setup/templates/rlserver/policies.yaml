# A shadow policy counts requests, but denies none. "rlserver top --policy everybody" lists whom it
# would deny. Your own limits begin as a copy of this file, without the mode. See docs/guides/set-limits.md.
policies:
  # Each customer has a bucket, and so has each address that sends no known API key.
  - name: everybody
    limit: 100
    window: 1m
    mode: shadow

  # One page can load dozens of static files, so they count here instead.
  # They keep a limit, because many sites pass a request for a missing file to the application.
  - name: static
    endpoint: [GET /static/**, GET /assets/**, GET /favicon.ico, GET /robots.txt]
    limit: 2000
    window: 1m
    mode: shadow

  # A browser's preflights have no API key. A customer can send as many as it sends requests.
  - name: preflights
    endpoint: OPTIONS /**
    limit: 100
    window: 1m
    mode: shadow
