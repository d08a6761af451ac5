# Use this file instead of istio.yaml if the ingress gateway has an AuthorizationPolicy with the action CUSTOM.
# It adds a filter of its own in front of that login, so refused logins count too.
# The chart needs the values that istio.yaml lists. See docs/operating/containers.md.
#
# With the chart's tls.enabled, remove the mark "#tls" and its space wherever it begins a line, or every request passes.
apiVersion: networking.istio.io/v1alpha3
kind: EnvoyFilter
metadata: {name: rlserver, namespace: istio-system}
spec:
  workloadSelector:
    labels: {istio: ingressgateway}
  configPatches:
    - applyTo: HTTP_FILTER
      match:
        context: GATEWAY
        listener: {filterChain: {filter: {name: envoy.filters.network.http_connection_manager}}}
      patch:
        operation: INSERT_FIRST
        value:
          name: rlserver
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
            transport_api_version: V3
            failure_mode_allow: true
            grpc_service:
              envoy_grpc:
                cluster_name: outbound|10379||rlserver.default.svc.cluster.local
                authority: rlserver.default.svc.cluster.local
              # A flood would outlast a short timeout, and then pass.
              timeout: 10s
---
# Istio has no health checks. This avoids one failing pod until Kubernetes sees that it is not ready.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: rlserver, namespace: default}
spec:
  host: rlserver.default.svc.cluster.local
  trafficPolicy:
    portLevelSettings:
      - port: {number: 10379}
        outlierDetection: {consecutive5xxErrors: 2, interval: 1s, baseEjectionTime: 15s, maxEjectionPercent: 50}
        # The secret rlserver-ca is in the gateway's namespace, and has the key ca.crt.
        #tls tls:
        #tls   mode: SIMPLE
        #tls   credentialName: rlserver-ca
        #tls   sni: rlserver.default.svc
        #tls   subjectAltNames: [rlserver.default.svc]
