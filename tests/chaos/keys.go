package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// The clients of the gateways. All work in the same few folders, and soon continue in new ones, because
// each write with an unknown outcome can double the time that porcupine needs for a folder.

const (
	keyClients  = 3 * gatewayCount
	keyTimeout  = 5 * time.Second // a gateway responds with 500 after 4 s
	keyHurry    = 5 * time.Millisecond
	keyPauseMax = 16 * time.Millisecond
	racePause   = 200 * time.Millisecond

	smallValueSize = 32

	hurryRate = 100 // one request of this many is abandoned within keyHurry
	largeRate = 8   // one value of this many is large

	foldersInUse     = 2 // with one, transactions on trees would mostly retry
	folderCallsMax   = 150
	folderUnknownMax = 2

	successesMin   = 10              // of each feature through each gateway
	keyCoverageMax = 3 * time.Minute // to reach that after the faults
)

// A verb is repeated to make it more frequent.
var (
	singleVerbs = strings.Fields(`get get get set set cas cas cas delete delete delete-cas delete-cas
		lock lock lock unlock`)
	txnVerbs = strings.Fields(`set set set set set set delete delete get cas delete-cas lock lock
		unlock check-index check-session check-not-exists`)
	treeVerbs = []string{"get-tree", "delete-tree"}
)

// What has to succeed through each gateway, and through each one with trees.
var (
	keyFeatures = strings.Fields(`get set cas delete delete-cas lock unlock txn
		flags large-write large-read`)
	treeFeatures = strings.Fields("get-tree delete-tree mixed-get-tree mixed-delete-tree")
)

// keyLoad is what the clients share.
type keyLoad struct {
	run      *run
	sessions []string // they outlast the run

	mu            sync.Mutex
	folder        int
	folderCalls   int
	folderUnknown int
	seen          map[string]keyVersion // by folder and key
	calls         []*keyCall
	successes     map[[2]string]int // by gateway and feature
}

type keyClient struct {
	load    *keyLoad
	number  int
	gateway *gateway
	rng     *rand.Rand
	link    *link
}

func folderName(number int) string { return fmt.Sprintf("folder/%d/", number) }

// features returns what a successful call has exercised.
func (c *keyCall) features() []string {
	if !c.Applied {
		return nil
	}
	has := map[string]bool{"txn": len(c.Ops) > 1}
	for _, o := range c.Ops {
		if len(c.Ops) == 1 {
			has[o.Verb] = true
		} else if strings.HasSuffix(o.Verb, "-tree") {
			has["mixed-"+o.Verb] = true
		}
		if o.Value.Size >= largeValueMin {
			has["large-write"] = true
		}
	}
	for _, entry := range c.Results {
		if entry.Value.Size >= largeValueMin {
			has["large-read"] = true
		}
		if entry.Value.Size > 0 && entry.Flags != 0 {
			has["flags"] = true
		}
	}
	var features []string
	for feature, present := range has {
		if present {
			features = append(features, feature)
		}
	}
	return features
}

// createSession also waits until the gateway listens.
func (g *gateway) createSession(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, formMax)
	defer cancel()
	l := &link{address: g.address, timeout: keyTimeout}
	defer l.close()
	body := fmt.Sprintf(`{"TTL":"%v","LockDelay":"0s"}`, g.run.length+4*time.Minute)
	for wait(ctx, appPause) {
		a, err := l.do(&request{method: "PUT", target: "/v1/session/create", body: []byte(body)})
		if err == nil && a.status == http.StatusOK {
			var session struct{ ID string }
			err = json.Unmarshal(a.body, &session)
			return session.ID, err
		}
	}
	return "", fmt.Errorf("%s created no session: %w", g.name, ctx.Err())
}

func (r *run) newKeyLoad(ctx context.Context) (*keyLoad, error) {
	l := &keyLoad{run: r, seen: map[string]keyVersion{}, successes: map[[2]string]int{}}
	// One session is of each version.
	for _, g := range r.gateways[:2] {
		id, err := g.createSession(ctx)
		if err != nil {
			return nil, err
		}
		l.sessions = append(l.sessions, id)
	}
	return l, nil
}

func (l *keyLoad) chooseFolder(rng *rand.Rand) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.folderCalls >= folderCallsMax || l.folderUnknown >= folderUnknownMax {
		l.folder++
		l.folderCalls, l.folderUnknown = 0, 0
	}
	return folderName(l.folder + rng.Intn(foldersInUse))
}

func (l *keyLoad) lastSeen(key string) keyVersion {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen[key]
}

func (l *keyLoad) record(c *keyCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, c)
	for _, feature := range c.features() {
		l.successes[[2]string{c.Gateway, feature}]++
	}
	if c.Outcome == decided {
		l.folderCalls++
	}
	if c.Outcome == unknown && !c.onlyReads() {
		l.folderUnknown++
	}
	// Within a write, several values of a key can have the same index.
	if c.Outcome != decided || !c.onlyReads() {
		return
	}
	if !c.Applied {
		delete(l.seen, c.Folder+c.Ops[0].Key)
	}
	for i, entry := range c.Results {
		if entry.Value.Size > 0 {
			l.seen[c.Folder+entry.Key] = keyVersion{entry.Value, c.indexes[i]}
		}
	}
}

// missing returns the features that have not succeeded often enough.
func (l *keyLoad) missing() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var missing []string
	for _, g := range l.run.gateways {
		for _, feature := range slices.Concat(keyFeatures, treeFeatures) {
			if n := l.successes[[2]string{g.name, feature}]; n < successesMin {
				missing = append(missing, fmt.Sprintf("%d %s through %s", n, feature, g.name))
			}
		}
	}
	return missing
}

// awaitCoverage gives the clients more time, if the faults or a slow machine left too little.
func (l *keyLoad) awaitCoverage(ctx context.Context) {
	deadline := time.Now().Add(keyCoverageMax)
	l.run.note("still too rare: %v", l.missing())
	for wait(ctx, appPause) {
		missing := l.missing()
		if len(missing) == 0 {
			l.run.note("each kind of request has succeeded often enough")
			return
		}
		if time.Now().After(deadline) {
			l.run.find("progress", "each kind of request must succeed %d times, but there were only %s",
				successesMin, strings.Join(missing, ", "))
			return
		}
	}
}

// readFolders reads each key after the faults. That shows lost writes, and keys that stay broken.
func (l *keyLoad) readFolders(ctx context.Context) {
	for folder := 0; folder < l.folder+foldersInUse; folder++ {
		if err := l.newClient(folder%keyClients).readFolder(ctx, folderName(folder)); err != nil {
			l.run.find("liveness", "%v", err)
			return
		}
	}
}

func (l *keyLoad) newClient(number int) *keyClient {
	g := l.run.gateways[number%gatewayCount]
	return &keyClient{load: l, number: number, gateway: g, link: &link{address: g.address},
		rng: rand.New(rand.NewSource(l.run.o.seed*keyClients + int64(number)))}
}

func (k *keyClient) choose(words []string) string { return words[k.rng.Intn(len(words))] }

func (k *keyClient) newOp(folder, verb string) keyOp {
	o := keyOp{Verb: verb, Key: k.choose(folderKeys[:])}
	switch verb {
	case "get-tree", "delete-tree":
		o.Key = k.choose(keyPrefixes)
	case "cas", "delete-cas", "check-index":
		o.Seen = k.load.lastSeen(folder + o.Key)
	case "lock", "unlock", "check-session":
		o.Session = k.choose(k.load.sessions)
	}
	switch verb {
	case "set", "cas", "lock", "unlock":
		o.Value = keyValue{ID: nextProcess(), Size: smallValueSize}
		if k.rng.Intn(largeRate) == 0 {
			o.Value.Size = largeValueMin + k.rng.Intn(36<<10)
		}
		if k.rng.Intn(3) == 0 {
			o.Flags = uint64(1 + k.rng.Intn(2))
		}
	}
	return o
}

func (k *keyClient) newCall() *keyCall {
	c := &keyCall{Folder: k.load.chooseFolder(k.rng), IsTxn: k.rng.Intn(3) == 0}
	if !c.IsTxn {
		c.Ops = []keyOp{k.newOp(c.Folder, k.choose(singleVerbs))}
		return c
	}
	count := 2 + k.rng.Intn(3)
	if k.rng.Intn(3) == 0 {
		count = 1
	}
	for len(c.Ops) < count {
		verbs := txnVerbs
		if k.rng.Intn(count) == 0 {
			verbs = treeVerbs
		}
		c.Ops = append(c.Ops, k.newOp(c.Folder, k.choose(verbs)))
	}
	return c
}

func newKeyRead(folder, key string) *keyCall {
	return &keyCall{Folder: folder, Ops: []keyOp{{Verb: "get", Key: key}}}
}

func (k *keyClient) send(c *keyCall, timeout time.Duration) {
	r := k.load.run
	c.Client, c.Gateway, c.Outcome = k.number, k.gateway.name, unknown
	k.link.timeout = timeout
	c.From = r.history.now()
	a, err := k.exchange(c)
	c.To = r.history.now()
	if err != nil {
		c.Failure = err.Error()
	} else if err := c.takeResponse(a); err != nil {
		r.find("response", "%s, %s: %v: %v", c.Gateway, c.Folder, c.Ops, err)
	}
	if errors.Is(err, errNotSent) {
		c.Outcome = refused
		return
	}
	if c.Outcome == unknown {
		r.note("%s, %s: unknown outcome: %s", c.Gateway, c.Folder, strings.TrimSpace(c.Failure))
	}
	k.load.record(c)
}

// exchange sends the request of a call. With splitTrees, a tree that is deleted before a set goes in
// a transaction of its own. That has no results, so the response to the set stands for both.
func (k *keyClient) exchange(c *keyCall) (*answer, error) {
	isSplit := k.load.run.plant.has(splitTrees) && len(c.Ops) == 2 &&
		c.Ops[0].Verb == "delete-tree" && c.Ops[1].Verb == "set"
	if !isSplit {
		return k.link.do(c.request())
	}
	tree, set := *c, *c
	tree.Ops, set.Ops = c.Ops[:1], c.Ops[1:]
	if a, err := k.link.do(tree.request()); err != nil || a.status != http.StatusOK {
		return a, err
	}
	return k.link.do(set.request())
}

// followUp reads large values and releases some locks. Random requests rarely achieve either.
func (k *keyClient) followUp(c *keyCall) {
	for _, o := range c.Ops {
		if o.Value.Size >= largeValueMin {
			k.send(newKeyRead(c.Folder, o.Key), keyTimeout)
		}
		if o.Verb == "lock" && k.rng.Intn(2) == 0 {
			release := k.newOp(c.Folder, "unlock")
			release.Key, release.Session = o.Key, o.Session
			k.send(&keyCall{Folder: c.Folder, Ops: []keyOp{release}}, keyTimeout)
		}
	}
}

// publish is a race between the clients of all gateways. Each reads or deletes a new
// folder, and adds a key. Random requests rarely show that a tree has missed a new key.
func (l *keyLoad) publish(round int) {
	folder := fmt.Sprintf("race/%d/", round)
	var racing sync.WaitGroup
	for i := 0; i < gatewayCount; i++ {
		k := l.newClient(keyClients + i)
		set := keyOp{Verb: "set", Key: folderKeys[i], Value: keyValue{nextProcess(), smallValueSize}}
		racing.Add(1)
		go func() {
			defer racing.Done()
			defer k.link.close()
			for _, ops := range [][]keyOp{{{Verb: treeVerbs[round%2]}, set}, {{Verb: "get-tree"}}} {
				k.send(&keyCall{Folder: folder, IsTxn: true, Ops: ops}, keyTimeout)
			}
		}()
	}
	racing.Wait()
}

func (k *keyClient) work(ctx context.Context) {
	defer k.link.close()
	for wait(ctx, time.Duration(k.rng.Int63n(int64(keyPauseMax)))) {
		timeout := keyTimeout
		if k.rng.Intn(hurryRate) == 0 {
			timeout = time.Duration(1 + k.rng.Int63n(int64(keyHurry)))
		}
		c := k.newCall()
		k.send(c, timeout)
		if c.Applied {
			k.followUp(c)
		}
	}
}

func (k *keyClient) readFolder(ctx context.Context, folder string) error {
	defer k.link.close()
	ctx, cancel := context.WithTimeout(ctx, lookUpMax)
	defer cancel()
	for keys := folderKeys[:]; len(keys) > 0; {
		c := newKeyRead(folder, keys[0])
		k.send(c, keyTimeout)
		if c.Outcome == decided {
			keys = keys[1:]
		} else if !wait(ctx, appPause) {
			return fmt.Errorf("%s cannot read %s after the faults: %s", c.Gateway, folder+keys[0],
				c.Failure)
		}
	}
	return nil
}
