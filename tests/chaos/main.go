// Command chaos runs real callsignd processes under faults and judges what
// their clients saw.
//
// It starts replicas, each in its own network namespace, connected by an
// Ethernet switch that is part of this program. Clients send requests to all
// replicas while faults happen; the seed decides which faults and when. Then
// all faults end, and the judge checks that
//
//   - the history of the requests is linearizable (porcupine),
//   - the revisions in all answers agree with each other,
//   - real applications do not lead at the same time, and do not fall behind,
//   - all replicas have the same state at the end,
//   - no process ended unless this program ended it.
//
// The files:
//
//	main.go       flags, the namespaces around everything, exit status
//	run.go        one run, from the first process to the verdict
//	lab.go        the network of the replicas: namespaces, or else loopback
//	netswitch.go  the Ethernet switch, which can drop, delay and corrupt frames
//	replica.go    starts and ends the daemons
//	watcher.go    compares what the replicas report in /api/cluster
//	plan.go       which fault happens when; nemesis.go carries the plan out
//	faults*.go    the faults
//	versions.go   upgrades replicas of the last release during the run
//	client.go     an HTTP connection; requests.go: requests and answers
//	workload.go   clients that read and write names; claimants.go: that claim
//	              names; nodes.go: that have leases; streams.go: that watch;
//	              mirrors.go: that look names up in memory
//	applications.go  real programs that lead, watch and keep a lease; candidates.go:
//	              those that lead; operator.go: what is done to them
//	locks.go      a run with only these candidates, of all clients; candidate/ has
//	              their programs; lunatic.go: a real node; records.go: what the
//	              cluster remembers of them; scripts.go: the commands move and pause;
//	              relay.go: the network of a standby
//	values.go     a run with holders that write checkpoints, also after a freeze
//	gateways.go   a run with gateways for Consul's API; keys*.go: their clients
//	history.go    the operations of all clients
//	model.go      the registry as a state machine, for porcupine
//	judge*.go     the checks
//	links.go      partitions of a fixed length, with limits for their effect
//	selftest.go   simulated bugs, which the judge has to find
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"syscall"
	"time"
)

const (
	exitPass     = 0
	exitFail     = 1
	exitUsage    = 2
	exitNoSpaces = 75 // of the probe: namespaces cannot be created

	memoryLimitBytes = 2 << 30
)

type options struct {
	bin             string
	released        string
	mirror          string
	applications    string
	candidates      string
	locks           bool
	lunatic         bool
	values          bool
	gateways        bool
	releasedGateway string
	replicas        int
	seconds         int
	seed            int64
	faults          string
	dir             string
	netns           string
	selfTest        bool
	judge           string
	verbose         bool
	inside          bool
	probe           bool
	plant           plant
	links           bool
	scenario        *linkScenario // with --links: the one that runs now
	cutFor          time.Duration
}

func usage(format string, a ...interface{}) {
	fmt.Fprintf(os.Stderr, "chaos: "+format+"; see --help\n", a...)
	os.Exit(exitUsage)
}

func parse() *options {
	o := &options{}
	flag.StringVar(&o.bin, "bin", "callsignd", "the daemon")
	flag.StringVar(&o.released, "released", "",
		"a daemon of the last release: all replicas start with it, and are upgraded and "+
			"downgraded during the run")
	flag.BoolVar(&o.lunatic, "lunatic", false, "with --locks, a real lunatic node competes too")
	flag.StringVar(&o.mirror, "mirror", "",
		"the program tests/client/lookups: some names are looked up with it, in the memory of a client")
	flag.StringVar(&o.applications, "applications", "",
		"the absolute path of a build folder: its callsign and tests/client/application are run too")
	flag.StringVar(&o.candidates, "candidates", "",
		"the absolute path of the programs of tests/chaos/candidate/build, for --locks and --self-test")
	flag.BoolVar(&o.locks, "locks", false,
		"only run candidates of all clients, and an operator who also restores backups")
	flag.BoolVar(&o.values, "values", false, "only run holders that write guarded checkpoints")
	flag.BoolVar(&o.gateways, "gateways", false, "only run three gateways, and clients of their keys")
	flag.StringVar(&o.releasedGateway, "released-gateway", "",
		"the absolute path of the command of the last release: with --gateways, it runs the first one")
	flag.IntVar(&o.replicas, "replicas", 3, "3 or 5")
	flag.IntVar(&o.seconds, "seconds", 25, "how long faults happen")
	flag.Int64Var(&o.seed, "seed", 0,
		"decides which faults happen and what clients do; 0: a new one, from the clock")
	flag.StringVar(&o.faults, "faults", "all",
		"faults or groups of faults, separated by commas: "+faultNames())
	flag.StringVar(&o.dir, "dir", "",
		"folder for data, logs and history; default: a new one in TMPDIR, removed after success")
	flag.StringVar(&o.netns, "netns", "auto",
		"auto, yes or no: put replicas into network namespaces, which needs root")
	flag.BoolVar(&o.selfTest, "self-test", false, "simulate bugs, and fail if the judge misses one")
	flag.BoolVar(&o.links, "links", false,
		"only test partitions of a fixed length, with limits for their effect; --seconds is the "+
			"length of the longest one, normally 60")
	flag.StringVar(&o.judge, "judge", "",
		"judge the history.jsonl of an earlier run, and start no replicas")
	flag.BoolVar(&o.verbose, "verbose", false, "print each fault when it happens")
	flag.BoolVar(&o.inside, "inside", false, "internal: this process is inside the namespaces")
	flag.BoolVar(&o.probe, "probe", false, "internal: only test whether namespaces can be created")
	plantName := flag.String("plant", "", "bugs to simulate, joined by +: "+plantNames())
	flag.Parse()
	o.plant = plant(*plantName)
	switch {
	case flag.NArg() > 0:
		usage("unexpected argument: %s", flag.Arg(0))
	case o.replicas < 3 || o.replicas > replicasMax:
		usage("--replicas must be from 3 to %d", replicasMax)
	case o.seconds < 1 || o.seconds > 3600:
		usage("--seconds must be from 1 to 3600")
	case o.netns != "auto" && o.netns != "yes" && o.netns != "no":
		usage("--netns must be auto, yes or no")
	case (o.locks || o.selfTest) && (o.applications == "" || o.candidates == ""):
		usage("--locks and --self-test need --applications and --candidates")
	case o.gateways && o.applications == "":
		usage("--gateways needs --applications")
	case o.locks && o.released != "":
		usage("--locks needs replicas of this version")
	case !o.plant.known():
		usage("--plant: unknown bug: %s", o.plant)
	}
	if o.seed == 0 {
		o.seed = time.Now().UnixNano() % 1e9
	}
	return o
}

func main() {
	o := parse()
	debug.SetMemoryLimit(memoryLimitBytes)
	if o.judge != "" {
		os.Exit(judgeFile(o.judge))
	}
	if _, err := selectFaults(o.faults); err != nil {
		usage("--faults: %v", err)
	}
	if o.inside {
		os.Exit(runInside(o))
	}
	os.Exit(runOutside(o))
}

// runOutside prepares the folder and starts this program again inside new
// namespaces. All interfaces, mounts and processes of a run belong to them, so
// the kernel removes these when the run ends, even if it is killed.
func runOutside(o *options) int {
	o.bin = program("--bin", o.bin)
	if o.released != "" {
		o.released = program("--released", o.released)
	}
	if o.mirror != "" {
		o.mirror = program("--mirror", o.mirror)
	}
	var err error
	own := o.dir == ""
	if own {
		o.dir, err = os.MkdirTemp("", "callsign-chaos-")
	} else if err = os.MkdirAll(o.dir, 0o755); err == nil {
		o.dir, err = filepath.Abs(o.dir)
	}
	if err != nil {
		usage("--dir: %v", err)
	}
	status := enter(o)
	if own && status == exitPass {
		os.RemoveAll(o.dir)
	}
	return status
}

// program returns the absolute path of the program that a flag names.
func program(name, value string) string {
	path, err := exec.LookPath(value)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		usage("%s: %v", name, err)
	}
	return path
}

// enter runs inside new namespaces, or on loopback if they cannot be created.
func enter(o *options) int {
	if o.netns == "no" {
		return runInside(o)
	}
	status, err := runNamespaced(o, "--probe")
	if err == nil && status == exitPass {
		if status, err = runNamespaced(o); err == nil {
			return status
		}
	}
	if err == nil {
		err = errors.New("the probe failed")
	}
	if o.netns == "yes" {
		fmt.Fprintf(os.Stderr, "chaos: no network namespaces: %v\n", err)
		return exitFail
	}
	fmt.Printf("chaos: SKIPPED: network faults and full disks; the replicas use loopback, because "+
		"network namespaces cannot be created: %v\n", err)
	o.netns = "no"
	return runInside(o)
}

func runNamespaced(o *options, extra ...string) (int, error) {
	args := []string{"--inside", "--netns=yes", "--bin", o.bin, "--dir", o.dir,
		"--released=" + o.released, "--mirror=" + o.mirror, "--applications=" + o.applications,
		"--candidates=" + o.candidates, "--locks=" + strconv.FormatBool(o.locks),
		"--values=" + strconv.FormatBool(o.values),
		"--lunatic=" + strconv.FormatBool(o.lunatic),
		"--gateways=" + strconv.FormatBool(o.gateways), "--released-gateway=" + o.releasedGateway,
		"--replicas", strconv.Itoa(o.replicas), "--seconds", strconv.Itoa(o.seconds),
		"--seed", strconv.FormatInt(o.seed, 10), "--faults", o.faults,
		"--self-test=" + strconv.FormatBool(o.selfTest), "--links=" + strconv.FormatBool(o.links),
		"--verbose=" + strconv.FormatBool(o.verbose), "--plant=" + string(o.plant)}
	cmd := exec.Command("/proc/self/exe", append(args, extra...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)
	if err := startOnOwnThread(cmd); err != nil {
		return exitFail, err
	}
	go func() {
		for s := range signals {
			cmd.Process.Signal(s)
		}
	}()
	err := cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return exitFail, err
	}
	if code := cmd.ProcessState.ExitCode(); code >= 0 {
		return code, nil
	}
	return exitFail, nil
}

func runInside(o *options) int {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM,
		syscall.SIGHUP)
	defer cancel()
	if o.inside {
		if err := prepareNamespace(); err != nil {
			fmt.Fprintf(os.Stderr, "chaos: %v\n", err)
			return exitNoSpaces
		}
	}
	if o.probe {
		lab, err := newLab(o.replicas, true)
		if err != nil {
			fmt.Fprintf(os.Stderr, "chaos: %v\n", err)
			return exitNoSpaces
		}
		lab.close()
		return exitPass
	}
	if o.selfTest {
		return selfTest(ctx, o)
	}
	if o.links {
		o.mirror, o.applications = "", "" // they would change the rates, which are compared
		return linkRun(ctx, o)
	}
	res, err := runOnce(ctx, o)
	if err != nil {
		fmt.Printf("chaos: FAIL: %v; logs and data are in %s\n", err, o.dir)
		return exitFail
	}
	return res.report(o)
}
