# Asks rlserver before it passes a request to the application on port 9000.
http:
  middlewares:
    rlserver:
      forwardAuth:
        # A gateway on this machine, without a password: Traefik cannot fail
        # open, and it would log a password in this address.
        address: http://127.0.0.1:9379/v1/forward-auth?client=address&api_key=header:X-Api-Key
        trustForwardHeader: false
        maxResponseBodySize: 65536
        # An empty list would send all of the visitor's headers, including
        # Authorization. Add each header that the address names with header:.
        authRequestHeaders:
          - X-Api-Key
        # The application receives these headers. The visitor sees them only in
        # a denial, unless the application copies them to its response.
        authResponseHeaders:
          - RateLimit
          - RateLimit-Policy
          - X-RateLimit-Limit
          - X-RateLimit-Remaining
          - X-RateLimit-Reset
    no-upgrade:
      headers:
        customRequestHeaders:
          Upgrade: ""

  routers:
    application:
      rule: PathPrefix(`/`)
      middlewares:
        - rlserver
      service: application
    # After an upgrade to HTTP/2, Traefik would not see the visitor's requests.
    application-h2c:
      rule: PathPrefix(`/`) && HeaderRegexp(`Upgrade`, `(?i)h2c`)
      middlewares:
        - no-upgrade
        - rlserver
      service: application

  services:
    application:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:9000
