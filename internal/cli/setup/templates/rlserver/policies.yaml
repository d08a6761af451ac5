# A shadow policy counts requests, but denies none. "rlserver top --policy everybody" lists whom it
# would deny. Without its last line, the policy is enforced. See docs/guides/set-limits.md.
policies:
  # Each customer has a bucket, and so has each address that sends no known API key.
  - name: everybody
    limit: 100
    window: 1m
    mode: shadow
