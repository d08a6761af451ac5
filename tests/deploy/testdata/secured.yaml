# Every value for the ways into the cluster. The tests make the three secrets.
existingTLSSecret: own-tls
tls: {enabled: true, clientCertificateSecret: own-client, clientCASecret: own-ca}
acl:
  text: |
    user billing on >keep-plans-current ~* +@clients
anonymousProxies:
  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: edge}}
gateways: {replicas: 2, maxMemoryMiB: 32}
service: {type: ClusterIP}
backup: {enabled: true, existingClaim: own-backups, keep: 2}
