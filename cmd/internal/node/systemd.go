package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	startExtension = 30 * time.Second // requested repeatedly while stores recover
	statusInterval = 10 * time.Second
)

// lineJoiner keeps a value on one line: sd_notify reads each line as an assignment.
var lineJoiner = strings.NewReplacer("\r\n", "; ", "\n", "; ", "\r", "; ")

// A notifier reports the state of the service to systemd. Without systemd it does nothing.
type notifier struct {
	send     func(state string)
	enabled  bool
	watchdog time.Duration // systemd kills the service after this long without a keep-alive; 0: never
	log      *slog.Logger
}

func newNotifier(log *slog.Logger) notifier {
	watchdog, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("cannot read systemd's watchdog settings; sending no keep-alives", "err", err)
	}
	return notifier{enabled: os.Getenv("NOTIFY_SOCKET") != "", watchdog: watchdog, log: log, send: func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("cannot notify systemd", "state", state, "err", err)
		}
	}}
}

// extendStartTimeout keeps extending systemd's start timeout until done is called, so that the
// recovery of a large store is not killed as a failed start.
func (n notifier) extendStartTimeout() (done func()) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			n.send(fmt.Sprintf("STATUS=opening the stores\nEXTEND_TIMEOUT_USEC=%d", startExtension.Microseconds()))
			select {
			case <-time.After(startExtension / 3):
			case <-stop:
				return
			}
		}
	}()
	return func() { close(stop); <-stopped }
}

// reportHealth sends status changes until ctx ends, and watchdog keep-alives while checkProgress
// returns nil. A callback that hangs also stops the keep-alives, which is intended.
func (n notifier) reportHealth(ctx context.Context, checkProgress func() error, statusLine func() string) {
	interval := statusInterval
	if n.watchdog > 0 {
		interval = min(interval, n.watchdog/4)
	}
	lastStatus, wasStuck := "", false
	for {
		var status string
		err := checkProgress()
		if err == nil {
			if n.watchdog > 0 {
				n.send(daemon.SdNotifyWatchdog)
			}
			status = statusLine()
		} else {
			if n.watchdog > 0 && !wasStuck {
				n.log.Error("no progress; systemd restarts the service if this continues", "after", n.watchdog, "reason", err)
			}
			status = "no progress: " + err.Error()
		}
		if status != lastStatus {
			n.send("STATUS=" + lineJoiner.Replace(status))
		}
		lastStatus, wasStuck = status, err != nil
		if !wake.Sleep(ctx, interval) {
			return
		}
	}
}

// reportReload runs reload between the notifications that Type=notify-reload requires. The timestamp
// lets systemd match the reload to its signal.
func (n notifier) reportReload(reload func()) {
	n.send(daemon.SdNotifyReloading + "\n" + daemon.SdNotifyMonotonicUsec())
	reload()
	n.send(daemon.SdNotifyReady)
}
