# Envoy listens on port {{port .Listen}}, asks rlserver about each request through its ext_authz filter, and forwards
# allowed requests to an application on port {{port .App}}. See docs/guides/envoy.md.
{{- if .Example}}
#
#   make cluster                            # three nodes, with gRPC on the ports 10379 to 10381
#   rlserver policies apply policies.yaml   # your own
#   envoy -c envoy.yaml
#
# The tests run this file with Envoy 1.40. For TLS, see ../envoy/envoy.yaml.
{{- end}}
static_resources:
  listeners:
    - name: public
      address:
        socket_address: {{template "socket" .Listen}}
      filter_chains:
{{- range .Sides}}
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: public
{{- if .Balanced}}
                # This chain has only the connections of the load balancers, which name the visitor.
                original_ip_detection_extensions:
                  - name: balancers
                    typed_config:
{{- with .Check.AddressHeader}}
                      "@type": type.googleapis.com/envoy.extensions.http.original_ip_detection.custom_header.v3.CustomHeaderConfig
                      header_name: {{quote .}}
{{- else}}
                      "@type": type.googleapis.com/envoy.extensions.http.original_ip_detection.xff.v3.XffConfig
                      xff_trusted_cidrs: {cidrs: {{template "balancers" .}}}
                      skip_xff_append: true
{{- end}}
{{- else}}
                # Take the visitor's address from the connection, because visitors can forge X-Forwarded-For.
                use_remote_address: true
{{- end}}
{{- if .Example}}
                # Behind a load balancer that appends to that header, the ceiling needs this line.
                #xff_num_trusted_hops: 1
{{- end}}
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
{{- if .Balanced}}
                  request_headers_to_add:
                    - header: {key: x-forwarded-for, value: "%DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT%"}
{{- end}}
                  virtual_hosts:
                    - name: shop
                      domains: ["*"]
                      typed_per_filter_config:
                        envoy.filters.http.ext_authz:
                          "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
                          check_settings:
                            # The login, and any parameters of forward-auth.
                            context_extensions:
{{- if .Example}}
                              # In rlserver's ACL file: user proxy on >change-me {{.ProxyRights}}
{{- end}}
                              user: proxy
                              password: {{quote .Password}}
{{- range $name, $value := .Params}}{{if ne $value "address"}}
                              {{quote $name}}: {{quote $value}}
{{- end}}{{end}}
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
                      failure_mode_allow: {{not .Check.FailsClosed}}
                      grpc_service:
                        envoy_grpc: {cluster_name: rlserver}
                        initial_metadata:
                          # The log and the ceiling need this line. Without it, all requests count as unchecked.
                          - {key: rlserver-metadata, value: decision}
{{- if not .Balanced}}
                          # A load balancer on 127.0.0.1 needs this line.{{if .Example}} Remove it if you turn off
                          # use_remote_address or set skip_xff_append, or its visitors could choose their address.{{end}}
                          - {key: rlserver-envoy-appends, value: x-forwarded-for}
{{- end}}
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
                  # The ceiling: each address may send {{.Check.Ceiling}} unchecked requests a second, in bursts of {{.Check.Ceiling}}0.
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
                          token_bucket: {max_tokens: {{.Check.Ceiling}}0, tokens_per_fill: {{.Check.Ceiling}}, fill_interval: 1s}
                      max_dynamic_descriptors: 100000
                      # The filter needs a bucket for all other requests. This one never runs out.
                      token_bucket: {max_tokens: 1000000000, tokens_per_fill: 1000000000, fill_interval: 1s}
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
{{- if .SiteCert}}
          transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              common_tls_context:
                alpn_protocols: [h2, http/1.1]
                tls_certificates:
                  - certificate_chain: {filename: {{quote .SiteCert}}}
                    private_key: {filename: {{quote .SiteKey}}}
{{- end}}
{{- if .Balanced}}
          filter_chain_match: {source_prefix_ranges: {{template "balancers" .}}}
{{- end}}
{{- end}}

  clusters:
    - name: rlserver
{{- if .HasNames}}
      type: STRICT_DNS
      dns_lookup_family: V4_PREFERRED
{{- end}}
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
{{- if not .Example}}
      transport_socket:
        name: envoy.transport_sockets.tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          common_tls_context:
            alpn_protocols: [h2]
            validation_context:
              trusted_ca: {filename: {{.Dir}}/ca.crt}
              match_typed_subject_alt_names:
                - {san_type: DNS, matcher: {exact: {{.SharedName}}}}
{{- end}}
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
{{- if .AsksOne}}
          # Envoy asks the first node that is healthy. That becomes the home, and then forwards nothing.
          # Keep the order of the nodes' names.{{if .Example}} For a single node or a gateway, keep only one line.{{end}}
{{- range $i, $_ := .Asked}}
          - {priority: {{$i}}, lb_endpoints: [{endpoint: {address: {socket_address: {{template "socket" .}}}}}]}
{{- end}}
{{- else}}
          - lb_endpoints:
{{- range .Asked}}
              - endpoint: {address: {socket_address: {{template "socket" .}}}}
{{- end}}
{{- end}}

    - name: application
{{- if isName (host .App)}}
      type: STRICT_DNS
      dns_lookup_family: V4_PREFERRED
{{- end}}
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
                    socket_address: {{template "socket" .App}}
{{- define "socket"}}{address: {{quote (host .)}}, port_value: {{port .}}}{{end}}
{{- define "balancers"}}[{{range .Check.Trusted}}{address_prefix: "{{.Addr}}", prefix_len: {{.Bits}}}, {{end}}]{{end}}
