// Jobs does one job of an application, through the Go client of callsign or etcd:
//
//	jobs [OPTION...] SYSTEM JOB
//
// The SYSTEM "agent" is any server of Consul's HTTP API, for ../consul_jobs.py. Otherwise
// ../jobs.py runs it, and describes the jobs. The last line is a JSON object with the figures. A
// job that depends on the state of the servers prints a word, and waits for a line of input.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"time"
)

var (
	endpoint = flag.String("endpoint", "", "https://HOST:PORT, or several with commas")
	caFile   = flag.String("ca", "", "the certificate of the CA")
	token    = flag.String("token", "", "for callsign or Vault")
	certFile = flag.String("cert", "", "for etcd: the client's certificate")
	keyFile  = flag.String("key", "", "for etcd: the client's key")
	prefix   = flag.String("prefix", "job", "of all names; a new one for each run")
	seconds  = flag.Float64("seconds", 2, "how long a rate or a delay is measured")
	shards   = flag.Int("shards", 1000, "the number of locks")
	profile  = flag.String("profile", "", "a file for the CPU profile of this program")
)

// ttl is that of all sessions.
const ttl = 10 * time.Second

// ctx never ends: the caller limits the time of the whole process.
var ctx = context.Background()

// A program is one instance of an application: it has its own client, and its own session.
type program interface {
	// openSession must precede register, lock and stop.
	openSession() error
	put(name string, value int) error
	get(name string) error
	read(key string) ([]byte, error)
	set(ctx context.Context, key string, data []byte) error
	// list reads the names that begin with prefix, and returns their number.
	list(prefix string) (int, error)
	// follow copies those names, begins to watch them, and returns their number.
	follow(prefix string) (int, error)
	// listValues reads the values whose keys begin with prefix, and returns their number.
	listValues(ctx context.Context, prefix string) (int, error)
	// register adds a name that must be free, and that ends with the session.
	register(name string) error
	lock(name string) (lock, error)
	// count asks the cluster how many names begin with prefix.
	count(prefix string) (int, error)
	// stop gives up the locks and the session, in the fastest way that the system has.
	stop(locks []lock) error
	// watch reports each value that is put under prefix, until ctx ends. It calls established,
	// at least once, when it can miss no later value.
	watch(ctx context.Context, prefix string, established func(), report func(value int64))
	// close ends the client, whatever has become of its session.
	close()
}

type lock interface {
	// lost reports whether the client has given up the lock.
	lost() bool
	// write stores a value only if the lock is still held.
	write(key string, data []byte) error
	release() error
}

// systems has the function that creates a program without a session, for each system.
var systems = map[string]func() (program, error){"callsign": connectCallsign}

// agentJobs are the jobs of Consul's client, which has other operations than a program.
var agentJobs map[string]func() figures

// connect is that of the measured system.
var connect func() (program, error)

// start creates a program with a session.
func start() (program, error) {
	p, err := connect()
	if err != nil {
		return nil, err
	}
	if err := p.openSession(); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

type figures map[string]float64

// check exits after any error, because a run with errors has no valid figure.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// parallel calls work in count goroutines, and waits for them.
func parallel(count int, work func(index int)) {
	var group sync.WaitGroup
	group.Add(count)
	for i := 0; i < count; i++ {
		go func(index int) {
			defer group.Done()
			work(index)
		}(i)
	}
	group.Wait()
}

var input = bufio.NewReader(os.Stdin)

// pause tells the caller how far the job is, and waits until it may continue.
func pause(word string) {
	fmt.Println(word)
	must(input.ReadString('\n'))
}

// descriptors does not count the one that reads the directory.
func descriptors() float64 {
	return float64(len(must(os.ReadDir("/proc/self/fd"))) - 1)
}

// peakMB is the largest RSS that this process has had.
func peakMB() float64 {
	status := string(must(os.ReadFile("/proc/self/status")))
	_, rest, _ := strings.Cut(status, "VmHWM:")
	return must(strconv.ParseFloat(strings.Fields(rest)[0], 64)) / 1024
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	connect = systems[flag.Arg(0)]
	var job func() figures
	if connect != nil {
		job = jobs[flag.Arg(1)]
	} else if flag.Arg(0) == "agent" {
		job = agentJobs[flag.Arg(1)]
	}
	if job == nil {
		log.Fatal("usage: jobs [OPTION...] SYSTEM JOB; etcd and agent need their build tags")
	}
	if *profile != "" {
		check(pprof.StartCPUProfile(must(os.Create(*profile))))
		defer pprof.StopCPUProfile()
	}
	result := job()
	check(json.NewEncoder(os.Stdout).Encode(result))
}
