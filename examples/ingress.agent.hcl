# The ingress: forwards requests to the services that ask for them with tags. On a server of your own, the ports are
# usually 80 and 443.
client {
  ingress {
    http  = 8080
    https = 8443
  }
}
