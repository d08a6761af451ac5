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
                # Behind a load balancer that appends to that header, the ceiling needs this line.
                #xff_num_trusted_hops: 1
                # With normalize_path or merge_slashes, an exemption of /health would match
                # /a/../health. rlserver normalizes the path itself.
                # A WebSocket counts as one request. With h2c, Envoy would not see the requests in it.
                upgrade_configs:
                  - upgrade_type: websocket
                # The decision is allowed, denied or unchecked. An unchecked request with the
                # status 429 and the flag RL was above the ceiling.
                access_log:
                  - name: envoy.access_loggers.file
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.access_loggers.file.v3.FileAccessLog
                      path: /dev/stdout
                      log_format:
                        json_format:
                          start_time: "%START_TIME%"
                          downstream_remote_address: "%DOWNSTREAM_REMOTE_ADDRESS%"
                          method: "%REQ(:METHOD)%"
                          authority: "%REQ(:AUTHORITY)%"
                          path: "%REQ(:PATH)%"
                          response_code: "%RESPONSE_CODE%"
                          response_flags: "%RESPONSE_FLAGS%"
                          decision: "%DYNAMIC_METADATA(envoy.filters.http.ext_authz:decision)%"
                          policy: "%DYNAMIC_METADATA(envoy.filters.http.ext_authz:policy)%"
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
                          route:
                            cluster: application
                            # By default, Envoy ends a response after 15 seconds, and a silent stream after 5 minutes.
                            timeout: 0s
                            idle_timeout: 86400s
                http_filters:
                  # rlserver's answer overwrites this mark.
                  - name: envoy.filters.http.set_metadata
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.set_metadata.v3.Config
                      metadata:
                        - {metadata_namespace: envoy.filters.http.ext_authz, value: {decision: unchecked}}
                  - name: envoy.filters.http.ext_authz
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      transport_api_version: V3
                      # With true, requests pass while rlserver is unavailable. With false, they get 403.
                      failure_mode_allow: true
                      grpc_service:
                        envoy_grpc: {cluster_name: rlserver}
                        initial_metadata:
                          # The log and the ceiling need this line. Without it, all requests count as unchecked.
                          - {key: rlserver-metadata, value: decision}
                          # A load balancer on 127.0.0.1 needs this line. Remove it if you turn off
                          # use_remote_address or set skip_xff_append, or its visitors could choose their address.
                          - {key: rlserver-envoy-appends, value: x-forwarded-for}
                        # A flood could outlast a short timeout, and would then pass. This one must
                        # also exceed the longest wait of a leaky bucket.
                        timeout: 60s
                        # If a node refuses the call unread, ask the next.
                        retry_policy:
                          retry_on: connect-failure,refused-stream
                          num_retries: 2
                          # Envoy also takes max_interval for the timeout of each attempt.
                          retry_back_off: {base_interval: 0.01s, max_interval: 60s}
                          retry_priority:
                            name: envoy.retry_priorities.previous_priorities
                            typed_config:
                              "@type": type.googleapis.com/envoy.extensions.retry.priority.previous_priorities.v3.PreviousPrioritiesConfig
                              update_frequency: 1
                          host_selection_retry_max_attempts: 5
                          retry_host_predicate:
                            - name: envoy.retry_host_predicates.previous_hosts
                              typed_config:
                                "@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
                  # The ceiling: each address may send 10 unchecked requests a second, in bursts of 100.
                  - name: envoy.filters.http.local_ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit
                      stat_prefix: ceiling
                      rate_limited_as_resource_exhausted: true
                      filter_enabled: {default_value: {numerator: 100}}
                      filter_enforced: {default_value: {numerator: 100}}
                      rate_limits:
                        - actions:
                            - metadata:
                                descriptor_key: decision
                                metadata_key: {key: envoy.filters.http.ext_authz, path: [{key: decision}]}
                            - masked_remote_address: {v6_prefix_mask_len: 64}
                      descriptors:
                        - entries: [{key: decision, value: unchecked}, {key: masked_remote_address}]
                          token_bucket: {max_tokens: 100, tokens_per_fill: 10, fill_interval: 1s}
                      max_dynamic_descriptors: 100000
                      # The filter needs a bucket for all other requests. This one never runs out.
                      token_bucket: {max_tokens: 1000000000, tokens_per_fill: 1000000000, fill_interval: 1s}
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

  clusters:
    - name: rlserver
      connect_timeout: 60s
      # By default, requests pass unchecked while 1,024 others wait for an answer, or three for a retry.
      circuit_breakers:
        thresholds:
          - {max_requests: 1000000, max_pending_requests: 1000000, max_retries: 1000000}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config:
            http2_protocol_options:
              # This ends the calls to a node that hangs. A busy node still sends something.
              connection_keepalive: {interval: 1s, timeout: 4s}
      # Envoy asks no node that fails its health checks. They wait in no queue, so a flood does not fail them.
      common_lb_config: {healthy_panic_threshold: {value: 0}}
      health_checks:
        - grpc_health_check: {service_name: ratelimit}
          timeout: 1s
          interval: 0.25s
          no_traffic_interval: 0.25s
          unhealthy_threshold: 2
          healthy_threshold: 1
      load_assignment:
        cluster_name: rlserver
        endpoints:
          # Envoy asks the first node that is healthy. That becomes the home, and then forwards nothing.
          # Keep the order of the nodes' names. For a single node or a gateway, keep only one line.
          - {priority: 0, lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 10379}}}}]}
          - {priority: 1, lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 10380}}}}]}
          - {priority: 2, lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 10381}}}}]}

    - name: application
      connect_timeout: 10s
      # By default, allowed requests wait or fail while 1,024 others are under way, including WebSockets.
      circuit_breakers:
        thresholds:
          - {max_connections: 1000000, max_requests: 1000000, max_pending_requests: 1000000}
      load_assignment:
        cluster_name: application
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: 127.0.0.1, port_value: 9000}
