global: {checkNewVersion: false, sendAnonymousUsage: false}
providers:
  providersThrottleDuration: 10ms
  file: {filename: dynamic.yml}
  nomad:
    endpoint: {address: "{api}"}
    refreshInterval: 1h
entryPoints:
  web: {address: "127.0.0.2:{port web}", asDefault: true}
  websecure: {address: "127.0.0.2:{port websecure}", asDefault: true, http: {tls: {}}}
  lan: {address: "127.0.0.2:{port lan}", forwardedHeaders: {trustedIPs: [127.0.0.9]}}
  lansecure: {address: "127.0.0.2:{port lansecure}", http: {tls: {}}}
  balanced: {address: "127.0.0.2:{port balanced}", proxyProtocol: {trustedIPs: [127.0.0.9]}}
  db: {address: "127.0.0.2:{port db}"}
  mq: {address: "127.0.0.2:{port mq}"}
  dns: {address: "127.0.0.2:{port dns}/udp"}
