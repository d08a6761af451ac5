# Envoy listens on port 8080, asks rlserver about each request, and forwards allowed requests to an
# application on port 9000. See docs/reference/envoy.md.
#
#   make cluster                            # three nodes, with gRPC on the ports 10379 to 10381
#   rlserver envoy apply domains
#   rlserver policies apply policies.yaml   # your own
#   envoy -c envoy.yaml
#
# The tests run this file with Envoy 1.40, and also each block that is commented out.
static_resources:
  listeners:
    - name: public
      address:
        socket_address: {address: 127.0.0.1, port_value: 8080}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: public
                # Take remote_address from the connection, because visitors can forge X-Forwarded-For.
                use_remote_address: true
                # Behind a load balancer that appends to that header. Nobody else may then reach this port.
                #xff_num_trusted_hops: 1
                # Do not add normalize_path or merge_slashes: an exemption of /health would then match
                # /a/../health. rlserver normalizes the path itself.
                common_http_protocol_options:
                  # Many applications take X_Api_Key for X-Api-Key, and gunicorn takes its path from SCRIPT_NAME.
                  headers_with_underscores_action: DROP_HEADER
                route_config:
                  # With these headers, a visitor could make the application serve another path than rlserver got.
                  request_headers_to_remove:
                    - script-name
                    - path-info
                    - x-script-name
                    - x-forwarded-prefix
                    - x-original-url
                    - x-rewrite-url
                  # If the header is repeated, the application gets only what rlserver got.
                  request_headers_to_add:
                    - header: {key: x-api-key, value: "%REQ(x-api-key)%"}
                      append_action: OVERWRITE_IF_EXISTS
                      keep_empty_value: true
                  virtual_hosts:
                    - name: shop
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route: {cluster: application}
                http_filters:
                  - name: envoy.filters.http.ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
                      domain: shop
                      timeout: 0.2s
                      # Requests pass while rlserver is unavailable or refuses the password. With true, they get 500.
                      failure_mode_deny: false
                      # Each list of actions is a descriptor, which Envoy drops if one of its values is missing.
                      # Add client or tier only from a header that your own authentication overwrites.
                      # With this list, Envoy ignores the rate_limits of routes and virtual hosts. Those of a
                      # RateLimitPerRoute replace it, so repeat these descriptors there.
                      rate_limits:
                        - actions:
                            - request_headers: {header_name: ":method", descriptor_key: method}
                            - request_headers: {header_name: ":path", descriptor_key: path}
                        - actions:
                            - request_headers: {header_name: ":authority", descriptor_key: host}
                        - actions:
                            - remote_address: {}
                        - actions:
                            - request_headers: {header_name: x-api-key, descriptor_key: api_key}
                        # A budget of tokens for each key. The first descriptor checks it, and the second
                        # charges what the application reports in X-Tokens-Used.
                        #- hits_addend: {number: 0}
                        #  actions:
                        #    - generic_key: {descriptor_key: budget, descriptor_value: tokens}
                        #    - request_headers: {header_name: x-api-key, descriptor_key: api_key}
                        #- hits_addend: {format: "%RESP(x-tokens-used)%"}
                        #  apply_on_stream_done: true
                        #  actions:
                        #    - generic_key: {descriptor_key: budget, descriptor_value: tokens}
                        #    - request_headers: {header_name: x-api-key, descriptor_key: api_key}
                      rate_limit_service:
                        transport_api_version: V3
                        grpc_service:
                          envoy_grpc: {cluster_name: rlserver}
                          # If a node refuses the call unread, ask the next.
                          retry_policy: {retry_on: "connect-failure,refused-stream", num_retries: 2}
                          initial_metadata:
                            # In rlserver's ACL file: user proxy on >change-me ~* +@decide -rl.refund -rl.allow -cl.throttle
                            # printf %s proxy:change-me | base64
                            - {key: authorization, value: Basic cHJveHk6Y2hhbmdlLW1l}
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

  clusters:
    - name: rlserver
      connect_timeout: 1s
      # By default, requests pass unchecked while 1,024 others wait for an answer.
      circuit_breakers:
        thresholds:
          - {max_requests: 1000000, max_pending_requests: 1000000}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config:
            http2_protocol_options: {}
      # For rlserver --grpc-tls. Replace localhost with the name in its certificate.
      #transport_socket:
      #  name: envoy.transport_sockets.tls
      #  typed_config:
      #    "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
      #    common_tls_context:
      #      alpn_protocols: [h2]
      #      validation_context:
      #        trusted_ca: {filename: /etc/envoy/rlserver-ca.crt}
      #        match_typed_subject_alt_names:
      #          - {san_type: DNS, matcher: {exact: localhost}}
      # Ask only the nodes that are ready, unless none is.
      common_lb_config: {healthy_panic_threshold: {value: 1}}
      health_checks:
        - grpc_health_check: {service_name: ratelimit}
          timeout: 0.5s
          interval: 0.5s
          no_traffic_interval: 0.5s
          unhealthy_threshold: 2
          healthy_threshold: 1
      load_assignment:
        cluster_name: rlserver
        endpoints:
          - lb_endpoints: # for a single node or a gateway, keep only one line
              - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 10379}}}
              - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 10380}}}
              - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 10381}}}

    - name: application
      connect_timeout: 1s
      load_assignment:
        cluster_name: application
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: 127.0.0.1, port_value: 9000}
