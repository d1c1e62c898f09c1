http:
  middlewares:
    to-https:
      redirectScheme: {scheme: https}
    office:
      ipAllowList:
        sourceRange: [127.0.0.8/30, 192.0.2.0/24]
    staff:
      basicAuth: {usersFile: "{dir}users", realm: Staff}
    hardened:
      headers:
        frameDeny: true
        customResponseHeaders: {X-Powered-By: "", X-Team: blue}
    both:
      chain:
        middlewares: [office, hardened]
  serversTransports:
    private:
      rootCAs: ["{dir}ca.pem"]
    named:
      rootCAs: ["{dir}ca.pem"]
      serverName: instance.test
    misnamed:
      rootCAs: ["{dir}ca.pem"]
      serverName: other.test
    careless:
      insecureSkipVerify: true
tcp:
  middlewares:
    tcp-office:
      ipAllowList:
        sourceRange: [127.0.0.8/30]
tls:
  options:
    members:
      clientAuth: {caFiles: ["{dir}ca.pem"], clientAuthType: RequireAndVerifyClientCert}
    guests:
      clientAuth: {caFiles: ["{dir}ca.pem"], clientAuthType: VerifyClientCertIfGiven}
    anybody:
      clientAuth: {clientAuthType: RequireAnyClientCert}
    modern:
      minVersion: VersionTLS13
