# Use this file instead of envoy-gateway.yaml if any SecurityPolicy of the Gateway or its routes has extAuth.
# It adds a filter of its own in front of that login, so refused logins count too. No SecurityPolicy affects it.
# The chart needs the values that envoy-gateway.yaml lists. See docs/operating/containers.md.
#
# Envoy Gateway's configuration needs extensionApis.enableEnvoyPatchPolicy: true. After you apply this file,
# and after each upgrade of Envoy Gateway, check that the policy's condition Programmed is True.
#
# With the chart's tls.enabled, remove the mark "#tls" and its space wherever it begins a line, or every request passes.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyPatchPolicy
metadata: {name: rlserver, namespace: default}
spec:
  targetRef: {group: gateway.networking.k8s.io, kind: Gateway, name: public}
  type: JSONPatch
  jsonPatches:
    # Repeat this patch for each port of the Gateway. The name is NAMESPACE/GATEWAY/LISTENER, with the
    # port's first listener. With the runtime flag XDSNameSchemeV2, it has the form tcp-443.
    - type: type.googleapis.com/envoy.config.listener.v3.Listener
      name: default/public/https
      operation:
        op: add
        jsonPath: ..http_filters
        path: /0
        value:
          name: rlserver
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
            transport_api_version: V3
            failure_mode_allow: true
            # A flood would outlast a short timeout, and then pass.
            grpc_service: {envoy_grpc: {cluster_name: rlserver}, timeout: 10s}
    - type: type.googleapis.com/envoy.config.cluster.v3.Cluster
      name: rlserver
      operation:
        op: add
        path: ""
        value:
          name: rlserver
          type: STRICT_DNS
          load_assignment:
            cluster_name: rlserver
            endpoints:
              - lb_endpoints:
                  - endpoint: {address: {socket_address: {address: rlserver-headless.default.svc.cluster.local, port_value: 10379}}}
          typed_extension_protocol_options:
            envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
              "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
              explicit_http_config: {http2_protocol_options: {}}
          # By default, requests pass unchecked while 1,024 others wait for an answer.
          circuit_breakers: {thresholds: [{max_requests: 1000000, max_pending_requests: 1000000}]}
          common_lb_config: {healthy_panic_threshold: {value: 0}}
          health_checks:
            - {grpc_health_check: {}, timeout: 1s, interval: 0.25s, no_traffic_interval: 0.25s, unhealthy_threshold: 2, healthy_threshold: 1}
          #tls transport_socket:
          #tls   name: envoy.transport_sockets.tls
          #tls   typed_config:
          #tls     "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          #tls     sni: rlserver.default.svc
          #tls     auto_sni_san_validation: true
          #tls     common_tls_context:
          #tls       alpn_protocols: [h2]
          #tls       validation_context:
          #tls         trusted_ca: {inline_bytes: BASE64_OF_CA_CRT} # base64 -w0 ca.crt
