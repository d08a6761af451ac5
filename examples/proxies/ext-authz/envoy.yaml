# Envoy listens on port 8080, asks rlserver about each request through its ext_authz filter, and forwards
# allowed requests to an application on port 9000. See docs/guides/envoy.md.
#
#   make cluster                            # three nodes, with gRPC on the ports 10379 to 10381
#   rlserver policies apply policies.yaml   # your own
#   envoy -c envoy.yaml
#
# The tests run this file with Envoy 1.40. For TLS, see ../envoy/envoy.yaml.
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
                # Take the visitor's address from the connection, because visitors can forge X-Forwarded-For.
                use_remote_address: true
                # Do not add normalize_path or merge_slashes: an exemption of /health would then match
                # /a/../health. rlserver normalizes the path itself.
                route_config:
                  virtual_hosts:
                    - name: shop
                      domains: ["*"]
                      typed_per_filter_config:
                        envoy.filters.http.ext_authz:
                          "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
                          check_settings:
                            # The login, and any parameters of forward-auth.
                            context_extensions:
                              # In rlserver's ACL file: user proxy on >change-me ~* +@decide -rl.refund -rl.allow -cl.throttle
                              user: proxy
                              password: change-me
                      routes:
                        - match: {prefix: /}
                          route: {cluster: application}
                http_filters:
                  - name: envoy.filters.http.ext_authz
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      transport_api_version: V3
                      # Requests pass while rlserver is unavailable. With false, they get 403.
                      failure_mode_allow: true
                      grpc_service:
                        envoy_grpc: {cluster_name: rlserver}
                        # This must exceed the longest wait of a leaky bucket.
                        timeout: 0.2s
                        # If a node refuses the call unread, ask the next.
                        retry_policy: {retry_on: "connect-failure,refused-stream", num_retries: 2}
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
