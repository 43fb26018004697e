package callsign

// These tests send no request: they pass lists to a transport, and check its endpoints.

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"sort"
	"strings"
	"testing"
)

const (
	member1, member2, member3 = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"
	remoteMember              = "192.0.2.1:1"
)

func listOf(cluster, self string, addresses ...string) memberList {
	hash := fnv.New64()
	fmt.Fprint(hash, cluster, addresses)
	version := fmt.Sprintf("%016x", hash.Sum64())
	return memberList{Version: version, Cluster: cluster, Addresses: addresses, Self: self, Local: self}
}

func (list memberList) text() string {
	text, _ := json.Marshal(list)
	return string(text)
}

type learner struct {
	*transport
	t     *testing.T
	given []*endpoint
}

func newLearner(t *testing.T, cfg Config, endpoints ...string) learner {
	cfg.Endpoints = endpoints
	transport, err := newTransport(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return learner{transport, t, transport.roster().all}
}

func (l learner) learn(from *endpoint, list memberList) { l.members.learn(from, &list) }

func (l learner) expect(r rank, addresses ...string) {
	l.t.Helper()
	var got []string
	for _, e := range l.roster().all {
		if e.rank() == r {
			got = append(got, e.address)
		}
	}
	sort.Strings(got)
	if fmt.Sprint(got) != fmt.Sprint(addresses) {
		l.t.Fatalf("rank %d: got %v, want %v", r, got, addresses)
	}
}

func messageTo(e *endpoint) string {
	message, _ := (&request{method: "GET", path: "/"}).message(e, naming{e.cluster, e.isLearned()}, "")
	return string(message)
}

func TestMalformedListsAreIgnored(t *testing.T) {
	valid := listOf("aa", "", "[0::1]:01", "Host.test:2")
	if got := parseMemberList(valid.text()); got == nil || fmt.Sprint(got.Addresses) != "[[::1]:1 host.test:2]" {
		t.Fatal(got)
	}
	texts := []string{
		"{", "null", listOf("aa", "").text(), listOf("", "", member1).text(), listOf("a&b", "", member1).text(),
		strings.Replace(valid.text(), valid.Version, `1\n`, 1),
		listOf("aa", "", strings.Fields(strings.Repeat("a:1 ", membersMax+1))...).text(),
	}
	for _, address := range []string{"", "a", "a:0", "a:65536", "http://a:1", "a:1/b", "u@a:1", "[1]:1", "::1:1", "a:1\n"} {
		texts = append(texts, listOf("aa", "", member1, address).text())
	}
	for _, text := range texts {
		if parseMemberList(text) != nil {
			t.Error("accepted:", text)
		}
	}
}

func TestGivenEndpointLeavesAndReturns(t *testing.T) {
	l := newLearner(t, Config{}, member1)
	l.learn(l.given[0], listOf("aa", member1, member1, member2, member2))
	l.expect(rankLearned, member2)
	second := l.roster().all[1]
	list := listOf("aa", member2, member2, member3)
	l.learn(second, list)
	l.expect(rankLearned, member2, member3)
	l.expect(rankFormer, member1)
	if !l.first.Load().isLearned() || l.home.order()[2] != l.given[0] {
		t.Fatal("the former member is not the last endpoint")
	}
	if m := messageTo(second); !strings.Contains(m, "/?cluster=aa ") || !strings.Contains(m, list.Version) {
		t.Fatal(m)
	}
	l.learn(second, listOf("aa", "", member1, member3))
	l.expect(rankLearned, member3)
	if l.home.endpoint() != l.given[0] {
		t.Fatal("the given member is not the home")
	}
}

func TestListOfProxyIsNotUsed(t *testing.T) {
	l := newLearner(t, Config{}, member3, member1)
	list := listOf("aa", member1, member1, member2)
	l.learn(l.given[0], list)
	l.expect(rankLearned)
	l.learn(l.given[1], listOf("aa", member1, member1))
	l.expect(rankFormer)
	if m := messageTo(l.given[0]); !strings.Contains(m, list.Version) {
		t.Fatal(m)
	}
}

func TestMemberThatBecomesAProxyLeavesItsList(t *testing.T) {
	l := newLearner(t, Config{}, member1)
	l.learn(l.given[0], listOf("aa", member1, member1, member2))
	l.learn(l.given[0], listOf("aa", member2, member2, member3))
	l.expect(rankLearned, member2)
	l.learn(l.roster().all[1], listOf("aa", member2, member2, member3))
	l.expect(rankFormer)
}

func TestUnlistedAddressOfMemberIsDirect(t *testing.T) {
	l := newLearner(t, Config{}, member3)
	list := listOf("aa", member1, member1)
	list.Local = member3
	l.learn(l.given[0], list)
	l.expect(rankGiven, member3)
	l.learn(l.roster().all[1], listOf("aa", "", member2))
	l.expect(rankFormer, member3)
}

func TestHostNameStandsForOneMember(t *testing.T) {
	const other = "127.0.0.2:1"
	l := newLearner(t, Config{}, "replica.test:1")
	l.given[0].book.addresses = []string{"::1", "127.0.0.1"}
	l.learn(l.given[0], listOf("aa", member1, member1, other))
	l.expect(rankLearned, other)
	l.given[0].book.addresses = []string{"127.0.0.1", "127.0.0.2"}
	l.members.review()
	l.expect(rankLearned, member1, other)
}

func TestOnlyAMoveChangesTheCluster(t *testing.T) {
	l := newLearner(t, Config{}, member1)
	old := listOf("aa", member1, member1, member2)
	l.learn(l.given[0], old)
	second := l.roster().all[1]
	l.learn(second, listOf("bb", member3, member3))
	l.expect(rankLearned, member2)
	other := listOf("bb", member3, member3)
	l.learn(l.given[0], other)
	l.expect(rankLearned, member2)
	found := finding{endpoint: l.given[0], standing: addressOther, list: &other}
	l.surveyor.move(&survey{given: []finding{found}}, moveAsGone)
	l.learn(second, old) // a late response
	l.expect(rankLearned)
	l.expect(rankGiven, member1)
}

func TestLearnedEndpointsProtectTheToken(t *testing.T) {
	insecure := Config{Token: "secret", InsecureToken: true}
	for _, c := range []struct {
		cfg   Config
		given []string
		last  string
	}{
		{Config{}, []string{member1}, "http://" + remoteMember},
		{Config{Token: "secret"}, []string{member1}, "http://" + member1},
		{insecure, []string{member1}, "http://" + member1},
		{insecure, []string{member1, "192.0.2.2:1"}, "http://" + remoteMember},
		{insecure, []string{member1, "https://" + member2}, "https://" + remoteMember},
	} {
		l := newLearner(t, c.cfg, c.given...)
		l.learn(l.given[0], listOf("aa", member1, member1, remoteMember))
		if all := l.roster().all; all[len(all)-1].name != c.last {
			t.Errorf("%+v: got %s", c, all[len(all)-1].name)
		}
	}
	l := newLearner(t, insecure, member1)
	l.learn(l.given[0], listOf("aa", member1, member1, "localhost:2"))
	named := l.roster().all[1]
	err := l.credentials.pools().of(named).dialer.tcp.Control("tcp", remoteMember, nil)
	if err == nil || unsent(named, err).verdict != unreachable {
		t.Fatal("a host name outside of loopback must count as unreachable:", err)
	}
}

func TestFixedEndpoints(t *testing.T) {
	for value, option := range map[string]bool{"1": false, "0": true} {
		t.Setenv("CALLSIGN_FIXED_ENDPOINTS", value)
		l := newLearner(t, Config{FixedEndpoints: option}, member1)
		l.transport.learn(l.given[0], listOf("aa", member1, member1, member2).text())
		l.expect(rankLearned)
		if m := messageTo(l.given[0]); strings.Contains(m, "Callsign-Members") {
			t.Fatal(m)
		}
	}
	t.Setenv("CALLSIGN_FIXED_ENDPOINTS", "maybe")
	if _, err := New(Config{Endpoints: []string{member1}}); err == nil {
		t.Fatal("the value is accepted")
	}
}

func TestCrowdSpreadsOverLearnedMembers(t *testing.T) {
	substitutes := map[string]int{}
	for range 200 {
		l := newLearner(t, Config{}, member1)
		l.home.setSpread(4000)
		l.learn(l.given[0], listOf("aa", member1, member1, member2, member3))
		if l.extraPatience() == 0 {
			t.Fatal("three members count as a balancer")
		}
		l.home.pass(l.given[0])
		substitutes[l.home.order()[0].address]++
	}
	if substitutes[member2] < 50 || substitutes[member3] < 50 {
		t.Fatal(substitutes)
	}
}

func TestDroppedEndpointsLeaveNothing(t *testing.T) {
	l := newLearner(t, Config{}, member1)
	pools := l.credentials.pools()
	use := func() {
		for _, e := range l.home.order() {
			pools.of(e)
			l.home.measure(e, 1)
			l.home.use(e)
		}
	}
	concurrent := spawn(context.Background(), func(ctx context.Context) {
		for ctx.Err() == nil {
			use()
		}
	})
	for port := 2; port < 200; port++ {
		l.learn(l.given[0], listOf("aa", member1, member1, fmt.Sprint("127.0.0.1:", port)))
		use()
	}
	concurrent.stop()
	if len(pools.all()) != 2 || len(l.home.distances) != 2 || len(l.home.order()) != 2 {
		t.Fatal(pools.all(), l.home.distances, l.home.order())
	}
}
