package callsign

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"syscall"
	"time"
)

const (
	surveyResolveMax  = time.Second // a slower lookup continues, and serves the next survey
	surveyResponseMax = 3 * time.Second
)

// resolveGiven looks up the given host names again. A name that fails keeps its addresses.
func (t *transport) resolveGiven(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, surveyResolveMax)
	defer cancel()
	var lookups []*resolution
	for _, g := range t.members.names() {
		lookups = append(lookups, g.book.refresh(ctx))
	}
	for _, lookup := range lookups {
		select {
		case <-lookup.done:
		case <-ctx.Done():
		}
	}
	t.members.review()
}

// conduct fills in the findings of a survey.
func (t *transport) conduct(ctx context.Context, s *survey) {
	t.inspectAll(ctx, s.given, naming{cluster: "*"})
	s.discountRetired()
	if !hasOwn(s.given) {
		t.inspectAll(ctx, s.learned, naming{cluster: t.era().identity(), isParameter: true})
	}
}

func (t *transport) inspectAll(ctx context.Context, findings []finding, named naming) {
	ctx, cancel := context.WithTimeout(ctx, surveyResponseMax)
	defer cancel()
	var running sync.WaitGroup
	for i := range findings {
		running.Go(func() { t.inspect(ctx, &findings[i], named) })
	}
	running.Wait()
}

func (t *transport) inspect(ctx context.Context, f *finding, named naming) {
	if f.ip == "" && !f.endpoint.isLearned() {
		return
	}
	header, err := t.askIdentity(ctx, f.endpoint.copyAt(f.ip), named)
	cluster := header.Get("Callsign-Cluster")
	f.list = parseMemberList(header.Get("Callsign-Members"))
	own := t.era().identity()
	switch {
	case cluster == own, f.list != nil && f.list.Cluster == own:
		f.standing = addressOwn
	case f.list != nil:
		f.standing = addressOther
	case clusterForm.MatchString(cluster), isRefusedHandshake(err):
		f.standing = addressUnusable
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		f.standing = addressUnasked
	}
}

// askIdentity sends the request of a survey on a new connection, and returns the header of the response.
func (t *transport) askIdentity(ctx context.Context, e *endpoint, named naming) (http.Header, error) {
	with := t.credentials.get(ctx)
	r := &request{method: http.MethodGet, path: "/api/registry", query: url.Values{"limit": {"1"}}}
	message, err := r.message(e, named, with.token)
	if err != nil {
		return nil, err
	}
	c, err := with.pools.newDialer(e).dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	stop := context.AfterFunc(ctx, c.abort)
	defer stop()
	resp, err := c.exchange(r.method, message)
	if err != nil {
		return nil, err
	}
	return resp.Header, nil
}
