package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar/simulate"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

type simulateCommand struct {
	loader        func() configs.Loader
	process       *controlFlags
	offline, link string
	rates         []string
	measure       time.Duration
	batch         int
	ratio         float64
	json, check   bool
}

func newSimulate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "simulate",
		Short: "Estimate the effect of an upstream outage on a sidecar",
		Long: `Estimate the effect of an outage of all upstreams on a sidecar: when each stream fills, what is rejected
or dropped, how long draining takes, and how much is written to flash. For an upstream behind a gateway, it also
estimates the link bytes of a normal day, with its linger. Nothing is changed.

Limits come from the configuration. Traffic is given with --rate, or else measured at the running sidecar,
whose backlog, free disk and store's compression ratio then count as well.

A message's size depends on its input. A rate may end with :http, :http-key (with an Idempotency-Key), :rocketmq,
:sdk (Sluice's Go SDK), :mqtt, :syslog or :tail. The default is tail, syslog or mqtt if the configuration
directs that input to the stream, and otherwise http. Add the length of your own keys and properties to SIZE.

The model assumes steady traffic, no resending of rejected messages, local groups that keep up, and a link for each
upstream that resumes at once with a full budget. It ignores filters. Without a gateway, only a stream's own
compression counts on the link. With one, the model assumes an upgraded core with one broker group.
Times and losses are within about 10 %. The flash figure is up to 55 % too high, but omits the journal and the
card's write amplification.`,
		Example: `  sluice simulate --offline 72h
  sluice simulate --offline 7d --measure 1m --set sidecar.store.max_bytes=20GiB
  sluice simulate -c sluice.yaml --rate telemetry=200/s:300B --rate events=30/m:2KiB --link 250KB`,
		Args: cobra.NoArgs,
	}
	c := &simulateCommand{loader: addConfigFlags(cmd, s), process: addControlFlags(cmd)}
	f := cmd.Flags()
	f.StringVar(&c.offline, "offline", "72h", "`DURATION` of the outage")
	f.StringArrayVar(&c.rates, "rate", nil, "traffic as `STREAM=COUNT/UNIT:SIZE`; UNIT is s, m, h or d, SIZE is the body size; repeatable")
	durationVar(cmd, &c.measure, "measure", 0, "measure the traffic for this long; default: the average since the sidecar started")
	f.StringVar(&c.link, "link", "1MiB", "link speed in `BYTES` per second; an upstream's lower rate limit still applies")
	f.IntVar(&c.batch, "batch", 1, "messages that producers send together")
	f.Float64Var(&c.ratio, "compression", 1, "`RATIO` by which bodies shrink when many are compressed together; about 6 for small JSON readings")
	f.BoolVar(&c.json, "json", false, "print JSON")
	f.BoolVar(&c.check, "check", false, "exit with 1 if a message would be rejected or dropped, or the backlog would never drain")
	cmd.MarkFlagsMutuallyExclusive("rate", "measure")
	cmd.MarkFlagsMutuallyExclusive("rate", "data")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), cmd.OutOrStdout()) }
	return cmd
}

func (c *simulateCommand) run(ctx context.Context, w io.Writer) error {
	loader := c.loader()
	loader.Outside = true
	if !namesFile(c.process.cmd, loader.Environ) {
		loader.File = cmp.Or(c.installedFile(), loader.File)
	}
	config, err := loader.Load()
	if err != nil {
		return usageError{err}
	}
	s, err := c.scenario(&config.Sidecar)
	if err != nil {
		return usageError{err}
	}
	traffic := "as given, with bodies that do not compress"
	if c.ratio > 1 {
		traffic = fmt.Sprintf("as given, with bodies that compress %g to 1", c.ratio)
	}
	if len(c.rates) == 0 {
		if traffic, err = c.observe(ctx, s); err != nil {
			return err
		}
	}
	p, err := simulate.Predict(s.complete())
	if err != nil {
		return usageError{err}
	}
	p.DailyLinkBytes = s.dailyLinkBytes()
	if c.json {
		err = printJSONLine(w, p)
	} else {
		_, err = fmt.Fprintf(w, "%sassumed   limits of %s; traffic %s; links of at most %s/s\n", p, cmp.Or(loader.File, "the defaults"), traffic, c.link)
	}
	if err == nil && c.check && p.Loses() {
		err = fmt.Errorf("not every message gets through an outage of %s; raise the limits, or the speed of the link", c.offline)
	}
	return err
}

// installedFile is the configuration of the installed service, if that is what is asked about.
func (c *simulateCommand) installedFile() string {
	file := "/etc/sluice/" + cmp.Or(c.process.instance, "sluice") + ".yaml"
	if _, err := os.Stat(file); c.process.instance == "" && (errors.Is(err, os.ErrNotExist) || c.process.data != "") {
		return ""
	}
	return file
}

// scenario is what configuration and flags say.
func (c *simulateCommand) scenario(config *configs.Sidecar) (*scenario, error) {
	offline, err := configs.ParseDuration(c.offline)
	if err != nil {
		return nil, fmt.Errorf("--offline: %w", err)
	}
	link, err := configs.ParseSize(c.link)
	if err != nil {
		return nil, fmt.Errorf("--link: %w", err)
	}
	if possible := c.batch >= 1 && c.ratio >= 1 && c.ratio <= 1000 && c.measure >= 0; !possible {
		return nil, errors.New("--batch must be at least 1, --compression from 1 to 1000, and --measure not negative")
	}
	s := newScenario(config, int64(link), c.ratio)
	s.Offline, s.Store.Batch = time.Duration(offline), c.batch
	for _, text := range c.rates {
		if err := s.addRate(text); err != nil {
			return nil, fmt.Errorf("--rate %s: %w", text, err)
		}
	}
	return s, nil
}

// observe adds what the running sidecar says, and tells over what time.
func (c *simulateCommand) observe(ctx context.Context, s *scenario) (string, error) {
	var before, now status.Report
	err := c.process.call(ctx, http.MethodGet, "/v1/status", nil, &now)
	if errors.Is(err, control.ErrNobody) {
		return "", fmt.Errorf("%w; or give the traffic with --rate", err)
	}
	if err == nil && c.measure > 0 {
		wake.Sleep(ctx, c.measure)
		before, now = now, status.Report{}
		err = c.process.call(ctx, http.MethodGet, "/v1/status", nil, &now)
	}
	if err != nil {
		return "", err
	}
	if now.Uptime-before.Uptime < c.measure {
		return "", errors.New("the sidecar restarted during the measurement; measure again")
	}
	return "of the last " + routestatus.Span(now.Uptime-before.Uptime), s.addMeasured(&before, &now)
}
