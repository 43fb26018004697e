package callsign

import (
	"crypto/tls"
	"net"
	"net/http"
	"syscall"
	"time"
)

// lane is a class of requests with its own connections. Requests of one lane never wait for those
// of another.
type lane int

const (
	laneRequest lane = iota // lookups and changes
	laneLease               // what keeps or ends a lease
	laneClaim               // claims that wait
	laneLock                // acquires and releases
	laneProbe               // checks of a replica that holds a request
	laneStream              // one connection for each watch, candidate and session with locks
	laneCount
)

// laneWidth limits the connections of a lane to each endpoint; 0 is no limit. For the requests of
// the program, it also limits how many run at a time.
var laneWidth = [laneCount]int{laneRequest: 64, laneLease: 32, laneClaim: 256, laneLock: 32, laneProbe: 32}

// pools has the connections of each lane.
type pools struct {
	plain, secure [laneCount]*http.Transport
}

// newPools returns empty pools. If guarded is set, http connects only to loopback.
func newPools(tlsConfig *tls.Config, timeout time.Duration, guarded bool) *pools {
	plainDialer := &net.Dialer{Timeout: timeout}
	if guarded {
		plainDialer.Control = permitLoopback // checks the addresses of host names
	}
	p := &pools{}
	for l, width := range laneWidth {
		p.plain[l] = newPool(plainDialer, nil, width)
		p.secure[l] = newPool(&net.Dialer{Timeout: timeout}, tlsConfig, width)
	}
	return p
}

func newPool(dialer *net.Dialer, tlsConfig *tls.Config, width int) *http.Transport {
	return &http.Transport{
		DialContext:         dialer.DialContext,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: dialer.Timeout,
		MaxConnsPerHost:     width, // also counts dials that outlive their request
		MaxIdleConnsPerHost: 64,
		IdleConnTimeout:     20 * time.Second,
		DisableCompression:  true,
	}
}

func (p *pools) roundTrip(l lane, req *http.Request) (*http.Response, error) {
	if req.URL.Scheme == "https" {
		return p.secure[l].RoundTrip(req)
	}
	return p.plain[l].RoundTrip(req)
}

func (p *pools) closeIdle() {
	for l := range laneWidth {
		p.plain[l].CloseIdleConnections()
		p.secure[l].CloseIdleConnections()
	}
}

func isLocal(ip net.IP) bool { return ip.IsLoopback() || ip.IsUnspecified() }

func permitLoopback(_, address string, _ syscall.RawConn) error {
	if host, _, err := net.SplitHostPort(address); err != nil || !isLocal(net.ParseIP(host)) {
		return errInsecureToken
	}
	return nil
}
