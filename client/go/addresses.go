package callsign

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// resolveMax lets a lookup get past several silent name servers.
const resolveMax = 30 * time.Second

// addressBook keeps the addresses of one endpoint, in the order in which new connections try them. So
// a client can move to another replica while a name server is silent.
type addressBook struct {
	host, port string
	isLiteral  bool // the host is an IP address
	lookUp     func(ctx context.Context, host string) ([]string, error)

	mu        sync.Mutex
	addresses []string    // replaced, never modified
	running   *resolution // nil without one
}

// resolution is one lookup of a host name.
type resolution struct {
	began time.Time
	done  chan struct{}
	err   error // set before done is closed
}

func newAddressBook(to target) *addressBook {
	b := &addressBook{lookUp: net.DefaultResolver.LookupHost}
	b.host, b.port, _ = net.SplitHostPort(to.address) // newTarget has joined them
	if _, err := netip.ParseAddr(b.host); err == nil {
		b.isLiteral = true
		b.addresses = []string{b.host}
	}
	return b
}

func (b *addressBook) known() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.addresses
}

func (b *addressBook) has(address string) bool { return isOneOf(b.known()...)(address) }

// refresh returns the running lookup, and starts one if necessary. The lookup outlives ctx.
func (b *addressBook) refresh(ctx context.Context) *resolution {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running == nil {
		b.running = &resolution{began: time.Now(), done: make(chan struct{})}
		go b.resolve(context.WithoutCancel(ctx), b.running)
	}
	return b.running
}

// prepare starts a lookup if there is no address yet. When one is needed, a name server may have failed
// together with a replica.
func (b *addressBook) prepare(ctx context.Context) {
	if len(b.known()) == 0 {
		b.refresh(ctx)
	}
}

// resolve replaces the addresses, unless the lookup fails. Those that remain keep their order, and
// follow the new ones, which have not failed yet.
func (b *addressBook) resolve(ctx context.Context, r *resolution) {
	ctx, cancel := context.WithTimeout(ctx, resolveMax)
	defer cancel()
	found, err := b.lookUp(ctx, b.host)
	if err == nil && len(found) == 0 {
		err = &net.DNSError{Err: "no address", Name: b.host}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		_, added := partition(found, isOneOf(b.addresses...))
		remaining, _ := partition(b.addresses, isOneOf(found...))
		b.addresses = append(added, remaining...)
	}
	b.running = nil
	r.err = err
	close(r.done)
}

// demote makes an address the last one to be tried.
func (b *addressBook) demote(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	matching, others := partition(b.addresses, isOneOf(address))
	b.addresses = append(others, matching...)
}

func (b *addressBook) promote(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	matching, others := partition(b.addresses, isOneOf(address))
	b.addresses = append(matching, others...)
}

// expect demotes an address unless it responds within d, because the next attempt begins while this
// one still waits. Call settle with the outcome. An address that was only slow is then first again.
func (b *addressBook) expect(ctx context.Context, address string, d time.Duration) (settle func(error)) {
	if b.isLiteral {
		return func(error) {}
	}
	demoted := make(chan struct{})
	silence := time.AfterFunc(d, func() {
		b.demote(address)
		close(demoted)
	})
	return func(err error) {
		wasInTime := silence.Stop()
		switch {
		case err == nil && !wasInTime:
			<-demoted // Stop does not wait for it
			b.promote(address)
		case err != nil && wasInTime && ctx.Err() != context.Canceled:
			b.demote(address)
		}
	}
}

func isOneOf[T comparable](items ...T) func(T) bool {
	return func(item T) bool { return slices.Contains(items, item) }
}
