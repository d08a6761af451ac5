# WARNING: Only one SecurityPolicy applies to a route, and it has only one extAuth. List yours first, with
# "kubectl get securitypolicy -A":
#
# - If one has extAuth, such as a login, or targets a single listener, use envoy-gateway-beside-login.yaml instead.
# - If one targets the Gateway, add the extAuth below to that policy. Of two policies, only the older applies.
# - If one targets a route, add "mergeType: StrategicMerge" to its spec, or that route has no limits.
#   This needs Envoy Gateway 1.8. The route then inherits the rest of the Gateway's policy too.
#
# Limits all routes of the Gateway "public" with the chart's release "rlserver", in the same namespace.
# Another namespace needs a ReferenceGrant. See docs/operating/containers.md. The chart needs these values:
#
#   anonymousProxies:
#     - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: envoy-gateway-system}}
#
# With the chart's tls.enabled, remove the mark "#tls" and its space wherever it begins a line, or every request passes.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata:
  name: rlserver
spec:
  targetRefs:
    - {group: gateway.networking.k8s.io, kind: Gateway, name: public}
  extAuth:
    failOpen: true
    # A flood would outlast a short timeout, and then pass. The price is that a request to a
    # silent pod waits this long. Only a patch could limit the requests that pass unchecked.
    timeout: 10s
    # Any parameters of forward-auth. Behind a load balancer that appends to X-Forwarded-For, write "2".
    contextExtensions:
      - {name: hops, type: Value, value: "1"}
    grpc:
      backendRefs:
        - {name: rlserver, port: 10379}
      backendSettings:
        # By default, requests pass unchecked while 1,024 others wait for an answer, or for a retry.
        circuitBreaker: {maxParallelRequests: 1000000, maxPendingRequests: 1000000, maxParallelRetries: 1000000}
        # If a pod refuses the call unread, ask again. Envoy also takes maxInterval for the timeout of each attempt.
        retry:
          numRetries: 8
          retryOn: {triggers: [connect-failure, refused-stream]}
          perRetry:
            backOff: {baseInterval: 2ms, maxInterval: 10s}
        # This avoids a silent pod. Until its first request, Envoy runs these checks only once a minute.
        healthCheck:
          panicThreshold: 1
          active: {type: GRPC, interval: 250ms, timeout: 1s, unhealthyThreshold: 2}
#tls ---
#tls apiVersion: gateway.networking.k8s.io/v1
#tls kind: BackendTLSPolicy
#tls metadata:
#tls   name: rlserver
#tls spec:
#tls   targetRefs:
#tls     - {group: "", kind: Service, name: rlserver, sectionName: grpc}
#tls   validation:
#tls     hostname: rlserver.default.svc # with the release's namespace
#tls     caCertificateRefs:
#tls       - {group: "", kind: Secret, name: rlserver-ca} # with the key ca.crt
