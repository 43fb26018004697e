# A service with a check: consul services register web.hcl
service {
  id      = "web"
  name    = "web"
  tags    = ["blue"]
  address = "127.0.0.1"
  port    = 8080

  checks = [
    {
      id       = "web-http"
      name     = "responds"
      http     = "http://127.0.0.1:8080/"
      interval = "2s"
    },
  ]
}
