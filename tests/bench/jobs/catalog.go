//go:build consul

package main

import (
	"flag"
	"fmt"
	"log"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

var (
	services = flag.Int("services", 100, "the number of services in the catalog")
	stale    = flag.Bool("stale", true, "whether reads of the catalog allow stale results")
)

const instancesPerService = 20

func serviceName(number int) string {
	return fmt.Sprintf("service-%03d", number)
}

// instanceID is also the id of the instance's check.
func instanceID(number int) string {
	return fmt.Sprintf("instance-%04d", number)
}

// connectAgents turns off gzip, which on loopback would only slow down Consul.
func connectAgents() []agent {
	var agents []agent
	for _, address := range strings.Split(*endpoint, ",") {
		config := &api.Config{Address: address, Transport: &http.Transport{DisableCompression: true}}
		agents = append(agents, agent{must(api.NewClient(config))})
	}
	return agents
}

func (a agent) registerInstance(number int) {
	check(a.Agent().ServiceRegister(&api.AgentServiceRegistration{
		ID:   instanceID(number),
		Name: serviceName(number / instancesPerService),
		Port: 10000 + number,
		Tags: []string{"http", "production"},
		Meta: map[string]string{"version": "1.2.3"},
		Check: &api.AgentServiceCheck{
			CheckID: instanceID(number), TTL: "1h", Status: api.HealthPassing,
		},
	}))
}

// countPassing blocks on index, and also returns the next one.
func (a agent) countPassing(service int, index uint64) (int, uint64) {
	options := &api.QueryOptions{WaitIndex: index, AllowStale: *stale}
	entries, meta, err := a.Health().Service(serviceName(service), "", true, options)
	check(err)
	return len(entries), meta.LastIndex
}

// awaitService returns when all its instances pass.
func (a agent) awaitService(service int) {
	count, index := a.countPassing(service, 0)
	for count != instancesPerService {
		count, index = a.countPassing(service, index)
	}
}

// fillCatalog deals the instances out to the agents in turn.
func fillCatalog() figures {
	agents := connectAgents()
	instances := *services * instancesPerService
	parallel(len(agents), func(host int) {
		for number := host; number < instances; number += len(agents) {
			agents[host].registerInstance(number)
		}
	})
	for service := 0; service < *services; service++ {
		agents[0].awaitService(service)
	}
	return figures{"instances": float64(instances)}
}

// watchFirstService reports each change of the number of passing instances. It never returns.
func (a agent) watchFirstService(arrivals chan<- arrival) {
	known, index := instancesPerService, uint64(0)
	for {
		count, next := a.countPassing(0, index)
		if count != known {
			arrivals <- arrival{int64(count), time.Now()}
		}
		known, index = count, next
	}
}

// watchServices counts the responses with the list of services. It never returns.
func (a agent) watchServices(responses *atomic.Int64) {
	options := &api.QueryOptions{AllowStale: *stale}
	for {
		list, meta, err := a.Catalog().Services(options)
		check(err)
		if len(list) < *services {
			log.Fatalf("the list has %d services", len(list))
		}
		responses.Add(1)
		options.WaitIndex = meta.LastIndex
	}
}

// startWatchers returns when each agent has sent the list of services.
func startWatchers(arrivals chan<- arrival, lists *atomic.Int64) {
	agents := connectAgents()
	for _, a := range agents {
		go a.watchFirstService(arrivals)
		go a.watchServices(lists)
	}
	for lists.Load() < int64(len(agents)) {
		time.Sleep(quiet) // the first reads of the list must not count as idle load
	}
}

// watchCatalog only keeps its reads blocked.
func watchCatalog() figures {
	var lists atomic.Int64
	startWatchers(make(chan arrival), &lists)
	pause("watching")
	return figures{"lists": float64(lists.Load())}
}

// changeStatuses lets each instance of the first service in turn fail and recover.
func changeStatuses() figures {
	writers := connectAgents()
	for _, writer := range writers {
		writer.awaitService(0) // opens its connection
	}
	arrivals := make(chan arrival, len(writers))
	var lists atomic.Int64
	startWatchers(arrivals, &lists)
	pause("watching")

	lists.Store(0)
	changes := 0
	result := medianOfWrites(func(int) time.Duration {
		number := changes / 2 % instancesPerService
		status, passing := api.HealthCritical, instancesPerService-1
		if changes%2 == 1 {
			status, passing = api.HealthPassing, instancesPerService
		}
		changes++
		host := writers[number%len(writers)].Agent()
		update := func() { check(host.UpdateTTL(instanceID(number), "", status)) }
		return delayOfWrite(update, passing, arrivals, len(writers))
	})
	pause("changed")
	result["changes"] = float64(changes)
	result["woken_lists"] = float64(lists.Load())
	return result
}
