# Limits one host with the chart's release "rlserver", in the same namespace. Contour has no health
# checks for such a service, so it asks a silent pod until Kubernetes sees that it is not ready.
# See docs/operating/containers.md. The chart needs these values:
#
#   anonymousProxies:
#     - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: projectcontour}}
apiVersion: projectcontour.io/v1alpha1
kind: ExtensionService
metadata:
  name: rlserver
spec:
  protocol: h2c
  services:
    - {name: rlserver, port: 10379}
  # By default, requests pass unchecked while 1,024 others wait for an answer.
  circuitBreakerPolicy: {maxRequests: 1000000, maxPendingRequests: 1000000}
---
apiVersion: projectcontour.io/v1
kind: HTTPProxy
metadata:
  name: shop
spec:
  virtualhost:
    fqdn: shop.example
    tls: {secretName: shop-tls} # Contour allows authorization only for a host with TLS
    authorization:
      extensionRef: {name: rlserver}
      failOpen: true
      # A flood would outlast a short timeout, and then pass. The price is that a request to a
      # silent pod waits this long. Contour cannot limit only the requests that pass unchecked.
      responseTimeout: 10s
      authPolicy:
        # Any parameters of forward-auth. Behind a load balancer that appends to X-Forwarded-For, write "2".
        context: {hops: "1"}
  routes:
    - services:
        - {name: shop, port: 80}
