//go:build system

package doors

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/test/harness"
)

func hasProblem(text string) func(*status.Report) error {
	return func(r *status.Report) error {
		if !strings.Contains(fmt.Sprint(r.Problems), text) {
			return fmt.Errorf("the status lacks %q: %q", text, r.Problems)
		}
		return nil
	}
}

func TestMosquittoGetsARotatedPassword(t *testing.T) {
	dir := t.TempDir()
	passwords, secret, data := filepath.Join(t.TempDir(), "passwords"), filepath.Join(dir, "secret"), filepath.Join(dir, "..data")
	allow := func(password string) {
		must(t, exec.Command("mosquitto_passwd", "-b", "-c", passwords, "edge", password).Run())
	}
	swapLink := func(password string) { // as Kubernetes does
		must(t, os.Mkdir(data+password, 0o700))
		fixture.WriteFile(t, filepath.Join(data+password, "secret"), password)
		must(t, errors.Join(os.Symlink(data+password, data+"_tmp"), os.Rename(data+"_tmp", data)))
	}
	rename := func(password string) {
		fixture.WriteFile(t, secret+".new", password)
		must(t, os.Rename(secret+".new", secret))
	}
	overwrite := func(password string) { must(t, os.WriteFile(secret, []byte(password), 0o600)) }
	allow("first")
	swapLink("first")
	must(t, os.Symlink("..data/secret", secret))
	guarded := harness.FreeAddr(t)
	m := startMosquitto(t, listener(guarded)+"\npassword_file "+passwords)
	f := startForwarder(t, map[string]string{"up": fmt.Sprintf(`url: "mqtt://%s", user: edge, password: "${file:%s}"`, guarded, secret)})
	places := map[string]place{}
	send := func() {
		body := fmt.Sprint(len(places))
		places[body] = f.post("up", 1, body)[0]
	}
	for i, rotate := range []func(string){swapLink, rename, overwrite} {
		send()
		f.await(drained)
		password := fmt.Sprint("next", i)
		rotate(password)
		f.await(func(r *status.Report) error { send(); return hasProblem("not authorized")(r) })
		allow(password)
		must(t, syscall.Kill(m.child.PID(), syscall.SIGHUP))
	}
	if r := f.await(drained); len(rangesOf(r)) > 0 {
		t.Errorf("got the ranges %+v", rangesOf(r))
	}
	checkArrivals(t, m.collect(), places, nil)
}

func TestAdvisedReplayReachesALateSubscriberOfMosquitto(t *testing.T) {
	m := startMosquitto(t, "")
	// The subscription to # does not match a topic that begins with $.
	f := startForwarder(t, map[string]string{"up": fmt.Sprintf(`url: "mqtt://%s", topic: "$late/{topic}"`, m.address)})
	f.post("up", 2, "a", "b", "c", "d", "e")
	dropped := hasProblem(`no subscriber for 5 of the messages and dropped them, the first to topic "$late/up"`)
	f.await(dropped)
	m.subscriber.subscribe("$late/#", 0)
	f.Child.Stop()
	f.Start()
	advice := regexp.MustCompile(`'sluice (upstream replay .*?)'`).FindStringSubmatch(fmt.Sprint(f.await(dropped).Problems))[1]
	must(t, exec.Command(harness.Binary(), append(strings.Fields(advice), "-c", f.Config)...).Run())
	if r := f.await(drained); len(m.collect()) != 5 || hasProblem("subscriber")(r) == nil {
		t.Errorf("after the replay, %d messages have arrived, and the problems are %q", len(m.received), r.Problems)
	}
}
