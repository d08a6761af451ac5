# Asks rlserver before it passes a request to the application on port 9000.
http:
  middlewares:
    rlserver:
      forwardAuth:
        # Traefik takes only one address, cannot fail open, and would log a password in
        # this address. So this is a gateway on this machine, which avoids failed nodes.
        #   rlserver --role gateway --http-addr 127.0.0.1:9379 --gateway-secret-file gateway-secret \
        #     --join 10.0.0.5:17379,10.0.0.6:17379,10.0.0.7:17379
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
    # Each check under way takes one of the gateway's --max-clients, by default 10,000. Over HTTP/2, one
    # address could take them all. Behind a load balancer, add its network to ipStrategy as excludedIPs.
    leave-room:
      inFlightReq:
        amount: 6000
        sourceCriterion:
          ipStrategy: {ipv6Subnet: 64}
    # With these headers, a visitor could make the application serve another path than
    # rlserver got, or read another key. Many applications take an underscore for a hyphen.
    no-overrides:
      headers:
        customRequestHeaders:
          Script-Name: ""
          Script_Name: ""
          Path-Info: ""
          Path_Info: ""
          X-Script-Name: ""
          X-Script_Name: ""
          X_Script-Name: ""
          X_Script_Name: ""
          X-Forwarded-Prefix: ""
          X-Forwarded_Prefix: ""
          X_Forwarded-Prefix: ""
          X_Forwarded_Prefix: ""
          X-Original-Url: ""
          X-Original_Url: ""
          X_Original-Url: ""
          X_Original_Url: ""
          X-Rewrite-Url: ""
          X-Rewrite_Url: ""
          X_Rewrite-Url: ""
          X_Rewrite_Url: ""
          X-Api_Key: ""
          X_Api-Key: ""
          X_Api_Key: ""
    no-upgrade:
      headers:
        customRequestHeaders:
          Upgrade: ""

  routers:
    application:
      rule: PathPrefix(`/`)
      middlewares:
        - no-overrides
        - leave-room
        - rlserver
      service: application
    # After an upgrade to HTTP/2, Traefik would not see the visitor's requests.
    application-h2c:
      rule: PathPrefix(`/`) && HeaderRegexp(`Upgrade`, `(?i)h2c`)
      middlewares:
        - no-upgrade
        - no-overrides
        - leave-room
        - rlserver
      service: application

  services:
    application:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:9000
