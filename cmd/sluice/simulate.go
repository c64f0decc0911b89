package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/internal/reload"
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

Limits come from the configuration in force at the running sidecar, or else from the file and the saved overlay.
To try a change, give --set, which also wins over the overlay. Or name another file than the sidecar's own with -c:
it gets the sidecar's flags, variables and overlay, as in a reload.

Traffic is given with --rate, or else measured at the running sidecar, whose backlog, free disk and store's compression
ratio then count as well. So does the share of each stream that on_change and filters let through. A day's link bytes are
measured too, for any upstream that has kept up, unless you try other streams, routes, upstreams or downlinks.
Without --measure, that needs 300 kB on the link since the last reload.

A message's size depends on its input. A rate may end with :http, :http-key (with an Idempotency-Key), :rocketmq,
:sdk (Sluice's Go SDK), :mqtt, :syslog or :tail. The default is tail, syslog or mqtt if the configuration
directs that input to the stream, and otherwise http. Add the length of your own keys and properties to SIZE.

The model assumes steady traffic, no resending of rejected messages, local groups that keep up, and a link for each
upstream that resumes at once with a full budget. With --rate, it assumes that every message is forwarded. It ignores
what latest-wins saves. Without a gateway, only a stream's own compression counts on the link. With one, the model assumes
an upgraded core with one broker group.
Times and losses are within about 10 %. The flash figure is up to 55 % too high, but omits the journal and the
card's write amplification. With a linger, a link can take twice its estimate, so prefer a measurement.`,
		Example: `  sluice simulate --offline 72h
  sluice simulate --offline 7d --measure 1m --set sidecar.store.max_bytes=20GiB
  sluice simulate -c sluice.yaml --rate telemetry=200/s:300B --rate events=30/m:2KiB --link 250KB`,
		Args: cobra.NoArgs,
	}
	c := &simulateCommand{loader: addConfigFlags(cmd, s), process: addControlFlags(cmd)}
	f := cmd.Flags()
	f.StringVar(&c.offline, "offline", "72h", "`DURATION` of the outage")
	f.StringArrayVar(&c.rates, "rate", nil, "traffic as `STREAM=COUNT/UNIT:SIZE`; UNIT is s, m, h or d, SIZE is the body size; repeatable")
	durationVar(cmd, &c.measure, "measure", 0, "measure the traffic for this long; default: the average since the last reload if 1000 messages have come since, or else since the start")
	f.StringVar(&c.link, "link", "1MiB", "link speed in `BYTES` per second; an upstream's lower rate limit still applies")
	f.IntVar(&c.batch, "batch", 1, "messages that producers send together")
	f.Float64Var(&c.ratio, "compression", 1, "`RATIO` by which bodies shrink when many are compressed together; about 6 for small JSON readings")
	f.BoolVar(&c.json, "json", false, "print JSON")
	f.BoolVar(&c.check, "check", false, "exit with 1 if a message would be rejected or dropped, or the backlog would never drain")
	cmd.MarkFlagsMutuallyExclusive("rate", "measure")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), cmd.OutOrStdout()) }
	return cmd
}

func (c *simulateCommand) run(ctx context.Context, w io.Writer) error {
	basis, source, err := c.basis(ctx)
	if err != nil {
		return usageError{err}
	}
	if basis.Overlaid {
		source += ", overridden by the core's overlay"
	}
	s, err := c.scenario(&basis.Sidecar)
	if err != nil {
		return usageError{err}
	}
	traffic := "as given, with bodies that do not compress"
	if c.ratio > 1 {
		traffic = fmt.Sprintf("as given, with bodies that compress %g to 1", c.ratio)
	}
	if len(c.rates) == 0 {
		if traffic, err = c.observe(ctx, s, &basis); err != nil {
			return err
		}
	}
	p, err := simulate.Predict(s.complete())
	if err != nil {
		return usageError{err}
	}
	p.DailyLinkBytes = s.dailyLinkBytes()
	maps.Copy(p.DailyLinkBytes, s.metered)
	p.MeasuredLinks = slices.Sorted(maps.Keys(s.metered))
	if c.json {
		err = printJSONLine(w, p)
	} else {
		_, err = fmt.Fprintf(w, "%sassumed   limits of %s; traffic %s; links of at most %s/s\n", p, source, traffic, c.link)
	}
	if err == nil && c.check && p.Loses() {
		err = fmt.Errorf("not every message gets through an outage of %s; raise the limits, or the speed of the link", c.offline)
	}
	return err
}

// basis asks the running sidecar for the configuration, or else loads the one with which a sidecar would start.
// source names it for the output.
func (c *simulateCommand) basis(ctx context.Context) (basis node.SimulationBasis, source string, err error) {
	l := c.loader()
	l.WhatIf = l.Set
	named := namesFile(c.process.cmd, l.Environ)
	info, err := os.Stat(l.File)
	isPipe := err == nil && !info.Mode().IsRegular() // the search for the process would use it up
	var own node.Contact
	if !isPipe && c.process.callLocal(ctx, http.MethodGet, node.ContactRoute, nil, &own) == nil {
		e := reload.Experiment{Set: l.WhatIf}
		if named && !sameFile(own.File, l.File) {
			e.File = l.File
			if e.Text, err = l.Read(); err != nil {
				return basis, "", err
			}
		}
		err = c.process.callLocal(ctx, http.MethodPost, node.SimulationRoute, e, &basis)
		if !isNotServed(err) {
			return basis, cmp.Or(e.File, "the running sidecar"), err
		}
	}
	if !named {
		l.File = cmp.Or(c.installedFile(), l.File)
	}
	if c.process.data != "" {
		l.Set = append(l.Set, "data="+c.process.data)
	}
	config, err := loadOverlaid(c.process.cmd, l)
	if err != nil {
		return basis, "", err
	}
	return node.SimulationBasis{Sidecar: config.Sidecar, Overlaid: config.OverlayBase() != ""}, cmp.Or(l.File, "the defaults"), nil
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
func (c *simulateCommand) observe(ctx context.Context, s *scenario, basis *node.SimulationBasis) (string, error) {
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
	// The link's bytes count only since the last reload. So does the traffic, once there is enough of it.
	since, minBytes := &before, int64(1)
	if c.measure == 0 {
		since, minBytes = cmp.Or(basis.LastChange, &before), minLinkBytes
	}
	if basis.AsRunning {
		s.metered = measuredLinkBytes(since, &now, minBytes)
	}
	if now.Accepted-since.Accepted >= minMessages {
		before = *since
	}
	return "as measured in the last " + routestatus.Span(now.Uptime-before.Uptime), s.addMeasured(&before, &now)
}
