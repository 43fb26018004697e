package main

import (
	"context"
	"encoding/json"
	"regexp"
	"strconv"
	"time"
)

// What `callsign health --lock` and /metrics/locks say about the service of a script.
// judge_conditions.go compares that with the holders' logs.

const (
	scrapeEvery = 100 * time.Millisecond
	// During a fault, the command would retry for longer, and delay the script.
	healthMax = 2 * time.Second

	// `callsign run` prints this when the cluster has asked it to stop.
	stopNotice = "the name was moved, paused, removed or replaced"
)

var (
	holderSample    = regexp.MustCompile(`(?m)^callsign_lock_holder\{.*\} (\d+)$`)
	conditionSample = regexp.MustCompile(`(?m)^callsign_lock_condition\{.*condition="(\w+)"\} 1$`)
)

// tenure is what the log of a host says about one token. An event that is missing is at forever.
type tenure struct {
	Host  string `json:"host"`
	Token uint64 `json:"token"`
	Asked int64  `json:"asked"` // by this time, the cluster had asked it to stop
	span         // from the first line of its command to the last
}

// probe is one result of `callsign health --lock`.
type probe struct {
	Health string `json:"health"`
	span
}

// scrape is one response of /metrics/locks. A gauge that is missing is 0 or "".
type scrape struct {
	Holder    uint64 `json:"holder"`
	Condition string `json:"condition"`
	span
}

func (p *performance) now() int64 { return monotonic() - p.o.origin }

func (p *performance) probeHealth(ctx context.Context, endpoints []string) {
	ctx, cancel := context.WithTimeout(ctx, healthMax)
	defer cancel()
	done := p.execute(ctx, endpoints, "health", "--lock", p.Name)
	result := probe{span: done.span}
	if json.Unmarshal([]byte(done.Output), &result) != nil || result.Health == "" {
		return
	}
	p.o.mu.Lock()
	defer p.o.mu.Unlock()
	p.Probes = append(p.Probes, result)
}

func (p *performance) scrapeMetrics(replica int) {
	l := &link{address: p.o.run.lab.httpAddress(replica), timeout: clientTimeout}
	defer l.close()
	target := "/metrics/locks?env_id=" + p.o.env() + "&name=" + p.Name
	from := p.now()
	response, err := l.do(&request{method: "GET", target: target})
	if err != nil || response.status != 200 {
		return
	}
	result := readScrape(string(response.body), span{from, p.now()})
	p.o.mu.Lock()
	defer p.o.mu.Unlock()
	p.Scrapes = append(p.Scrapes, result)
}

// keepScraping asks the replicas in turn, until the context ends.
func (p *performance) keepScraping(ctx context.Context) {
	for i := 0; wait(ctx, scrapeEvery); i++ {
		p.scrapeMetrics(1 + i%p.o.Replicas)
	}
}

func readScrape(page string, during span) scrape {
	result := scrape{span: during}
	if found := holderSample.FindStringSubmatch(page); found != nil {
		result.Holder, _ = strconv.ParseUint(found[1], 10, 64) // 0 is no holder's token
	}
	if found := conditionSample.FindStringSubmatch(page); found != nil {
		result.Condition = found[1]
	}
	return result
}

// lastTenure returns nil if no command has run on the host.
func (s *script) lastTenure(host string) *tenure {
	for i := len(s.Tenures) - 1; i >= 0; i-- {
		if s.Tenures[i].Host == host {
			return s.Tenures[i]
		}
	}
	return nil
}

// noteLife takes the time of a command's line, and returns whether it is the first of its token.
func (s *script) noteLife(step workStep) bool {
	if t := s.lastTenure(step.Host); t != nil && t.Token == step.Token {
		t.To = step.At
		return false
	}
	s.Tenures = append(s.Tenures, &tenure{step.Host, step.Token, forever, span{step.At, step.At}})
	return true
}

// noteStopNotice relies on the order of one pipe. If the notice is about a command that has printed
// nothing, it is given to an earlier one, which has ended, so that it proves nothing.
func (s *script) noteStopNotice(host string, at int64) {
	if t := s.lastTenure(host); t != nil {
		t.Asked = earlier(t.Asked, at)
	}
}
