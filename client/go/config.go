package callsign

import "time"

// Config describes how to reach a cluster.
type Config struct {
	// Endpoints are "http://host:port", "https://host:port" or "host:port", one for each replica.
	// The last form uses https if CAFile, CertFile or KeyFile is set.
	Endpoints []string
	// Token is the bearer token. TokenFile has precedence. It is read again for each request, so
	// that the token can be replaced.
	Token, TokenFile string
	// InsecureToken permits sending the token over http to addresses other than loopback.
	InsecureToken bool
	// CAFile has the authorities to trust, as PEM. The default is those of the system.
	CAFile string
	// CertFile and KeyFile have the client's certificate and key, as PEM. KeyFile defaults to
	// CertFile.
	CertFile, KeyFile string
	// Timeout limits a request whose context has no deadline. The default is 5 s.
	Timeout time.Duration
}
