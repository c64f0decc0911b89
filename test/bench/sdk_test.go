//go:build interop

package bench

import (
	"flag"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

var (
	rounds      = flag.Int("rounds", 5, "measured rounds, after the warm-up")
	runMessages = flag.Int("messages", 300_000, "messages per run; BenchmarkSpeed scales it for each load")
)

const (
	sdkTopic  = "bench"
	sdkQueues = 4
	peakRSS   = "peak-rss-MB"
	// The broker's limits for the messages in one pull response.
	defaultPullLimit, tunedPullLimit = 32, 256
)

type workload string

const (
	send    workload = "send"
	consume workload = "consume"
)

// A contender is a client with one set of options. Its process lives through all rounds of a workload.
type contender struct {
	name     string
	tuned    bool
	messages int // per run
	warmUps  int // unmeasured runs before the first round
	*clientProcess
	results []result
}

// A result has the measurements of one run, by unit.
type result map[string]float64

// BenchmarkSDK compares the SDK with Apache's Go and Java clients, in asynchronous sends and in push
// consumption of a backlog. The clients alternate within each round. It needs a JDK and Maven.
func BenchmarkSDK(b *testing.B) {
	if *rounds < 1 || *runMessages < 10 {
		b.Fatal("-rounds must be at least 1, and -messages at least 10")
	}
	p, interop := buildClients(b)
	for _, w := range []workload{send, consume} {
		b.Run(string(w), func(b *testing.B) {
			contenders := startContenders(b, p, interop, w)
			for round := range *rounds {
				b.Run(fmt.Sprint("round-", round+1), func(b *testing.B) {
					first := round % len(contenders)
					runRound(b, p, w, slices.Concat(contenders[first:], contenders[:first]))
				})
			}
			for _, c := range contenders {
				if len(c.results) > 0 {
					b.Run("median/"+c.name, func(b *testing.B) {
						reportMedians(b, c.results)
						b.ReportMetric(c.results[len(c.results)-1][peakRSS], peakRSS) // of all rounds
					})
				}
			}
		})
	}
}

// buildClients returns the Go programs and the absolute path of test/interop.
func buildClients(b *testing.B) (programs, string) {
	interop, err := filepath.Abs("../interop")
	must(b, err)
	run(b, filepath.Join(interop, "java/run"), "build")
	return buildPrograms(b, testbin.Program{Name: "sdkclient", Package: "./sdkclient"},
		testbin.Program{Name: "goclient", Package: ".", Dir: filepath.Join(interop, "goclient")}), interop
}

func startContenders(b *testing.B, p programs, interop string, w workload) []*contender {
	sdk, apacheGo := filepath.Join(string(p), "sdkclient"), filepath.Join(string(p), "goclient")
	java := func(args ...string) *clientProcess {
		jars := filepath.Join(interop, "java/client540/target")
		// By default the first rebalance comes after 1 s, collides with a heartbeat, and can delay the start by 20 s.
		return startClient(b, append([]string{"java", "-Duser.home=" + b.TempDir(), "-Drocketmq.client.rebalance.minInterval=250",
			"-cp", jars + "/classes:" + jars + "/lib/*"}, args...)...)
	}
	all := *runMessages
	goMessages, javaMessages := all, all
	if w == send { // unbatched sends are so slow that they would take most of the time
		goMessages, javaMessages = all/10, all/2
	}
	contenders := []*contender{
		{name: "sluice", messages: all, clientProcess: startClient(b, sdk)},
		{name: "go", messages: goMessages, clientProcess: startClient(b, apacheGo, "bench")},
		{name: "java", messages: javaMessages, warmUps: 3, clientProcess: java("interop.Bench")},
		{name: "go-tuned", messages: all, tuned: true, clientProcess: startClient(b, "GOGC=400", apacheGo, "bench", "tuned")},
		{name: "java-tuned", messages: all, tuned: true, warmUps: 3, clientProcess: java("-XX:+UseParallelGC", "interop.Bench", "tuned")},
	}
	if w == consume { // the SDK's producer needs no option to batch
		contenders = append(contenders, &contender{name: "sluice-tuned", messages: all, tuned: true, clientProcess: startClient(b, sdk, "tuned")})
	}
	return contenders
}

// runRound measures each contender once. Consumers share a backlog; each run of a producer has a new broker.
func runRound(b *testing.B, p programs, w workload, contenders []*contender) {
	var backlog *sdkBroker
	if w == consume {
		backlog = startBroker(b, p, *runMessages)
	}
	for _, c := range contenders {
		b.Run(c.name, func(b *testing.B) {
			broker := backlog
			if broker == nil {
				broker = startBroker(b, p, 1)
			}
			for ; c.warmUps > 0; c.warmUps-- {
				c.run(b, broker, w)
			}
			for range b.N {
				c.results = append(c.results, c.run(b, broker, w))
			}
			reportMedians(b, c.results[len(c.results)-b.N:])
		})
	}
}

// run executes the workload once.
func (c *contender) run(b *testing.B, broker *sdkBroker, w workload) result {
	pullLimit := defaultPullLimit
	if c.tuned {
		pullLimit = tunedPullLimit
	}
	broker.call(b, protocol.UpdateBrokerConfig, nil, fmt.Appendf(nil, "maxTransferCountOnMessageInMemory=%d\n", pullLimit))
	syscall.Sync() // so that no run pays for the dirty pages of the previous one
	broker.groups++
	stored, cpu := broker.stored(b), c.cpuTime(b)
	elapsed := c.execute(b, w, broker.namesrv, fmt.Sprint("group-", broker.groups), c.messages)
	cpu = c.cpuTime(b) - cpu
	if w == send {
		want := stored + c.messages + 1 // with the message that opens the connections
		await(b, fmt.Sprintf("exactly %d stored messages", want), func() bool { return broker.stored(b) == want })
	}
	return result{
		rate:    float64(c.messages) / elapsed.Seconds(),
		cpuCost: float64(cpu.Microseconds()) / float64(c.messages),
		peakRSS: float64(c.peakRSS(b)) / 1e6,
	}
}

func reportMedians(b *testing.B, results []result) {
	for unit := range results[0] {
		b.ReportMetric(median(valuesOf(results, unit)), unit)
	}
	b.ReportMetric(0, "ns/op")
}

func valuesOf(results []result, unit string) (values []float64) {
	for _, r := range results {
		values = append(values, r[unit])
	}
	return values
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// An sdkBroker is a name server and a broker in one process.
type sdkBroker struct {
	namesrv string
	conn    net.Conn // to the broker
	groups  int      // group names used so far
}

// startBroker runs a broker with messages in sdkTopic. Its store is deleted when the benchmark ends.
func startBroker(b *testing.B, p programs, messages int) *sdkBroker {
	namesrv, address := freeAddress(b), freeAddress(b)
	p.startSluice(b, address, fmt.Sprintf(`
roles: [namesrv, broker]
namesrv: {listen: %[1]q}
broker: {listen: %[2]q, namesrv: [%[1]q], vip_channel: false, flush: async}
`, namesrv, address))
	run(b, filepath.Join(string(p), "sluice"), "bench", "send", sdkTopic, "--broker", address,
		"--queues", fmt.Sprint(sdkQueues), "--count", fmt.Sprint(messages))
	conn, err := net.Dial("tcp", address)
	must(b, err)
	b.Cleanup(func() { must(b, conn.Close()) })
	broker := &sdkBroker{namesrv: namesrv, conn: conn}
	await(b, "the topic's route and messages", func() bool {
		resp, err := harness.Ask(b.Context(), namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: sdkTopic})
		return err == nil && resp.Err() == nil && broker.stored(b) == messages
	})
	return broker
}

// stored returns the number of readable messages in sdkTopic.
func (s *sdkBroker) stored(b *testing.B) (n int) {
	for queue := range int32(sdkQueues) {
		var end protocol.OffsetResponse
		must(b, s.call(b, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: sdkTopic, QueueID: queue}, nil).DecodeHeader(&end))
		n += int(end.Offset)
	}
	return n
}

func (s *sdkBroker) call(b *testing.B, code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	resp, err := harness.Exchange(s.conn, protocol.NewRequest(code, h, body))
	must(b, err)
	must(b, resp.Err())
	return resp
}

func run(b *testing.B, argv ...string) {
	b.Helper()
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		b.Fatalf("cannot run %v: %v\n%s", argv, err, out)
	}
}
