package callsign

import (
	"fmt"
	"log"
	"os"
	"time"
)

// Config describes how to reach a cluster.
//
// The files may be replaced while the program runs: requests use the new content within 100 ms, and
// immediately if the old one fails. While a file is missing, incomplete or on a file system that
// hangs, its last valid content stays in use.
type Config struct {
	// Endpoints are "http://host:port", "https://host:port" or "host:port". One replica is enough,
	// because the client learns the other members from it, unless a proxy is in between.
	// The last form uses https if CAFile, CertFile or KeyFile is set.
	Endpoints []string
	// Token is the bearer token. TokenFile has precedence.
	Token, TokenFile string
	// InsecureToken permits sending the token over http to addresses other than loopback.
	InsecureToken bool
	// CAFile has the CA certificates to trust, as PEM. The default is the system's CAs.
	CAFile string
	// CertFile and KeyFile have the client's certificate and key, as PEM. KeyFile defaults to
	// CertFile.
	CertFile, KeyFile string
	// Timeout limits a request whose context has no deadline. The default is 5 s.
	Timeout time.Duration
	// Logger gets one warning with the cause when a session, watch or candidate stops working, and
	// one line when it recovers. It also gets a warning if an endpoint leads to another cluster. The
	// default is the standard logger.
	Logger *log.Logger
	// FixedEndpoints keeps the client to Endpoints: it learns no members. The environment variable
	// CALLSIGN_FIXED_ENDPOINTS=1 has the same effect on every client of the program.
	FixedEndpoints bool
	// SeparateWrites gives each Put and SetValue a request and a revision of its own. By default,
	// concurrent calls share requests, which is faster.
	SeparateWrites bool
}

// applyFixedEndpoints reads the variable that counts whatever the source of the other settings is.
func (cfg *Config) applyFixedEndpoints() error {
	switch value := os.Getenv("CALLSIGN_FIXED_ENDPOINTS"); value {
	case "", "0":
	case "1":
		cfg.FixedEndpoints = true
	default:
		return fmt.Errorf("callsign: CALLSIGN_FIXED_ENDPOINTS must be 0 or 1, not %q", value)
	}
	return nil
}
