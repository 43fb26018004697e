//go:build consul

package main

import (
	"log"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"
)

// blockedReads is the number of reads whose memory and connections are measured.
const blockedReads = 2000

func init() {
	agentJobs = map[string]func() figures{
		"write":        agentWrites,
		"read":         agentReads,
		"lock":         agentLocksOfOneSession,
		"session-lock": func() figures { return connectAgent().lockCycles("") },
		"watchers":     agentWatchers,
		"blocked":      agentBlockedReads,
		"fill":         fillTree,
		"list":         listTree,
		"register":     fillCatalog,
		"status":       changeStatuses,
		"catalog":      watchCatalog,
		"tokens":       vaultTokens,
		"relay":        relay,
	}
}

// An agent is Consul's agent or callsign's gateway. The client does not know which.
type agent struct {
	*api.Client
}

// connectAgent keeps all connections open. By default, the client keeps about one for each CPU.
func connectAgent() agent {
	transport := &http.Transport{MaxIdleConnsPerHost: blockedReads + goroutines}
	return agent{must(api.NewClient(&api.Config{Address: *endpoint, Transport: transport}))}
}

// put stores a number. Neither system changes a key that has this value already.
func (a agent) put(key string, value int) {
	must(a.KV().Put(&api.KVPair{Key: key, Value: []byte(strconv.Itoa(value))}, nil))
}

// get returns the number in a key, and the index for a blocking read.
func (a agent) get(key string, options api.QueryOptions) (int, uint64) {
	options.RequireConsistent = true
	pair, meta, err := a.KV().Get(key, &options)
	check(err)
	if pair == nil {
		log.Fatalf("the key %s is missing", key)
	}
	return must(strconv.Atoi(string(pair.Value))), meta.LastIndex
}

// await blocks until key has value. It calls sent once, when its first request is written.
func (a agent) await(key string, value int, index uint64, sent func()) {
	var once sync.Once
	trace := &httptrace.ClientTrace{
		WroteRequest: func(httptrace.WroteRequestInfo) { once.Do(sent) },
	}
	options := api.QueryOptions{WaitIndex: index}
	traced := options.WithContext(httptrace.WithClientTrace(ctx, trace))
	for {
		found, next := a.get(key, *traced)
		if found == value {
			return
		}
		traced.WaitIndex = next
	}
}

// forEachNumber divides the numbers below count among the goroutines.
func forEachNumber(count int, work func(number int)) {
	parallel(goroutines, func(worker int) {
		for number := worker; number < count; number += goroutines {
			work(number)
		}
	})
}

func agentWrites() figures {
	a := connectAgent()
	return rate(goroutines, func(_, number int) { a.put(name(number%names), number) })
}

func agentReads() figures {
	a := connectAgent()
	forEachNumber(names, func(number int) { a.put(name(number), number) })
	return rate(goroutines, func(_, number int) {
		value, _ := a.get(name(number%names), api.QueryOptions{})
		if value != number%names {
			log.Fatal("a value has changed")
		}
	})
}

// lockCycles locks and unlocks one key. If session is empty, the client creates and destroys a
// session in each cycle.
func (a agent) lockCycles(session string) figures {
	return rate(1, func(_, _ int) {
		mutex := must(a.LockOpts(&api.LockOptions{Key: name(0), Session: session}))
		must(mutex.Lock(nil))
		check(mutex.Unlock())
	})
}

func agentLocksOfOneSession() figures {
	a := connectAgent()
	lease := ttl + time.Duration(*seconds)*time.Second // needs no renewal during the run
	session, _, err := a.Session().Create(&api.SessionEntry{TTL: lease.String()}, nil)
	check(err)
	result := a.lockCycles(session)
	must(a.Session().Destroy(session, nil))
	return result
}

// delay is the time from the call that writes a new value until the last blocked read has it.
func (a agent) delay(value int) time.Duration {
	_, index := a.get(name(0), api.QueryOptions{})
	arrivals := make(chan arrival, watchers)
	var sent sync.WaitGroup
	sent.Add(watchers)
	for i := 0; i < watchers; i++ {
		go func() {
			a.await(name(0), value, index, sent.Done)
			arrivals <- arrival{int64(value), time.Now()}
		}()
	}
	sent.Wait()
	return delayOfWrite(func() { a.put(name(0), value) }, value, arrivals, watchers)
}

func agentWatchers() figures {
	a := connectAgent()
	a.put(name(0), 0)
	return medianOfWrites(a.delay)
}

// agentBlockedReads blocks each read on a key of its own. Then it changes all keys, which shows
// that no read was dropped.
func agentBlockedReads() figures {
	a := connectAgent()
	var returned sync.WaitGroup
	returned.Add(blockedReads)
	forEachNumber(blockedReads, func(number int) {
		a.put(name(number), 0)
		_, index := a.get(name(number), api.QueryOptions{})
		sent := make(chan struct{})
		go func() {
			defer returned.Done()
			a.await(name(number), 1, index, func() { close(sent) })
		}()
		<-sent
	})
	pause("holding")
	forEachNumber(blockedReads, func(number int) { a.put(name(number), 1) })
	returned.Wait()
	return figures{"reads": blockedReads}
}
