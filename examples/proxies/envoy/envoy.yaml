# Envoy listens on port 8080, asks rlserver about each request, and forwards allowed requests to an
# application on port 9000. See docs/guides/envoy.md.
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
                # Envoy cannot read an address with a port there, so the mutation removes it.
                # Behind two balancers, write 2 for the hops, and {1} in place of {0}.
                #xff_num_trusted_hops: 1
                #early_header_mutation_extensions:
                #  - name: without-port
                #    typed_config:
                #      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                #      mutations:
                #        - append:
                #            append_action: OVERWRITE_IF_EXISTS
                #            header:
                #              key: x-forwarded-for
                #              value: >-
                #                %CEL(re.extract(request.headers['x-forwarded-for'],
                #                r'(?:^|[ ,])(?:([0-9.]+)|\[([^,]+)\]):\d+((?:,[^,]*){0})$', r'\1\2\3'))%
                # Do not add normalize_path or merge_slashes: an exemption of /health would then match
                # /a/../health. rlserver normalizes the path itself.
                # A WebSocket counts as one request. Do not add h2c, because Envoy would not see the requests in it.
                upgrade_configs:
                  - upgrade_type: websocket
                # The decision is allowed, denied, refused or unchecked. An unchecked request with the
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
                          decision: "%DYNAMIC_METADATA(envoy.filters.http.ratelimit:decision)%"
                          policy: "%DYNAMIC_METADATA(envoy.filters.http.ratelimit:policy)%"
                # If rlserver refuses Envoy's password, visitors get 500 in place of 429.
                local_reply_config:
                  mappers:
                    - filter:
                        metadata_filter:
                          matcher: {filter: envoy.filters.http.ratelimit, path: [{key: decision}], value: {string_match: {exact: refused}}}
                          match_if_key_not_found: false
                      status_code: 500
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
                          route:
                            cluster: application
                            # By default, Envoy ends a response after 15 seconds, and a silent stream after 5 minutes.
                            timeout: 0s
                            idle_timeout: 86400s
                http_filters:
                  - name: envoy.filters.http.header_mutation
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
                      mutations:
                        # Applications may take X.Api.Key or X_Api_Key for X-Api-Key, and gunicorn takes its path from SCRIPT_NAME.
                        request_mutations:
                          - remove_on_match: {key_matcher: {safe_regex: {regex: ".*[^a-z0-9:-].*"}}}
                        # If the application sends a rate limit header too, the visitor gets only the application's.
                        response_mutations:
                          - append: {append_action: OVERWRITE_IF_EXISTS, header: {key: ratelimit, value: "%RESP(ratelimit)%"}}
                          - append: {append_action: OVERWRITE_IF_EXISTS, header: {key: ratelimit-policy, value: "%RESP(ratelimit-policy)%"}}
                          - append: {append_action: OVERWRITE_IF_EXISTS, header: {key: x-ratelimit-limit, value: "%RESP(x-ratelimit-limit)%"}}
                          - append: {append_action: OVERWRITE_IF_EXISTS, header: {key: x-ratelimit-remaining, value: "%RESP(x-ratelimit-remaining)%"}}
                          - append: {append_action: OVERWRITE_IF_EXISTS, header: {key: x-ratelimit-reset, value: "%RESP(x-ratelimit-reset)%"}}
                  # rlserver's answer overwrites this mark.
                  - name: envoy.filters.http.set_metadata
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.set_metadata.v3.Config
                      metadata:
                        - {metadata_namespace: envoy.filters.http.ratelimit, value: {decision: unchecked}}
                  - name: envoy.filters.http.ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
                      domain: shop
                      rate_limited_as_resource_exhausted: true
                      # A flood could outlast a short timeout, and would then pass.
                      timeout: 60s
                      # Requests pass while rlserver is unavailable. With true, they get 500.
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
                          initial_metadata:
                            # The log and the ceiling need this line. Without it, all requests count as unchecked.
                            - {key: rlserver-metadata, value: decision}
                            # In rlserver's ACL file: user proxy on >change-me ~* +@decide -rl.refund -rl.allow -cl.throttle
                            # printf %s proxy:change-me | base64
                            - {key: authorization, value: Basic cHJveHk6Y2hhbmdlLW1l}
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
                                metadata_key: {key: envoy.filters.http.ratelimit, path: [{key: decision}]}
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
