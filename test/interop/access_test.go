//go:build interop

package interop

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// startGuarded starts our name server and broker with users and rules, the admin among them as
// Apache's keys name it, and returns a home for mqadmin that has the admin's keys.
func startGuarded(t *testing.T) (namesrv, broker, home string) {
	t.Helper()
	dir := t.TempDir()
	namesrv, broker = harness.FreeAddr(t), harness.FreeAddr(t)
	secret := writeConfig(t, dir, "admin.key", "admin-secret\n")
	start(t, "guarded-namesrv", dir, nil, program(t, sluice), "run", "-c", writeConfig(t, dir, "namesrv.yaml", fmt.Sprintf(`
roles: [namesrv]
data: %s
access: {authentication: true, authorization: true, admin: {user: admin, password_file: %s}}
namesrv: {listen: %s}
`, filepath.Join(dir, "namesrv"), secret, namesrv)))
	_, port, _ := strings.Cut(broker, ":")
	b := start(t, "guarded-broker", dir, nil, program(t, sluice), "run", "-c", writeConfig(t, dir, "broker.conf", fmt.Sprintf(`
brokerName=broker-a
brokerClusterName=DefaultCluster
namesrvAddr=%s
listenPort=%s
storePathRootDir=%s
mappedFileSizeCommitLog=67108864
authenticationEnabled=true
authorizationEnabled=true
initAuthenticationUser={"username":"admin","password":"admin-secret"}
innerClientAuthenticationCredentials={"accessKey":"admin","secretKey":"admin-secret"}
`, namesrv, port, filepath.Join(dir, "store"))))
	home = filepath.Join(dir, "home")
	if err := os.MkdirAll(filepath.Join(home, "conf"), 0o755); err != nil {
		t.Fatal(err)
	}
	writeConfig(t, home, "conf/tools.yml", "accessKey: admin\nsecretKey: admin-secret\n")
	if err := eventually(30*time.Second, func(context.Context) error {
		if out, err := mqadmin(t, home, "clusterList", "-n", namesrv); err != nil || !strings.Contains(out, "broker-a") {
			return fmt.Errorf("%v: %s\n%s", err, out, tail(b))
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return namesrv, broker, home
}

// mqadmin runs Apache's tool. Its exit code says nothing; what went wrong is in the text. It
// waits 4 s for an answer, its own start included, which is short on a busy machine.
func mqadmin(t *testing.T, home string, args ...string) (out string, err error) {
	t.Helper()
	for range 8 {
		if out, err = mqadminOnce(t, home, args...); !strings.Contains(out, "RemotingTimeoutException") {
			break
		}
	}
	return out, err
}

func mqadminOnce(t *testing.T, home string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program(t, java), append([]string{"admin"}, args...)...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+home, "CLIENT_HOME="+filepath.Join(targetDir, "home"))
	out, err := cmd.CombinedOutput()
	var said strings.Builder
	for line := range strings.Lines(string(out)) {
		if !strings.Contains(line, "|-INFO in ") {
			said.WriteString(line)
		}
	}
	return said.String(), err
}

// TestMqadminManagesUsersAndRules: with the commands of 5.4.0, and what they set counts for
// stock clients that sign.
func TestMqadminManagesUsersAndRules(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	namesrv, broker, home := startGuarded(t)
	for _, step := range []struct{ command, want string }{
		{"createUser -n N -c DefaultCluster -u app -p app-secret", "success"},
		{"createUser -n N -b B -u second -p s -t Super", "success"},
		{"createUser -n N -b B -u app -p x", "The user is existed"},
		{"updateUser -n N -b B -u second -t Normal", "success"},
		{"getUser -n N -b B -u second", "Normal"},
		{"listUser -n N -c DefaultCluster", "second"},
		{"createAcl -n N -c DefaultCluster -s User:app -r Topic:Guarded*,Group:* -a Pub,Sub -d Allow", "success"},
		{"createAcl -n N -b B -s User:app -r Topic:Other -a All -i 10.0.0.0/8 -d Deny", "success"},
		{"updateAcl -n N -b B -s User:app -r Topic:Other -a Pub -i 10.0.0.0/8 -d Deny", "success"},
		{"getAcl -n N -b B -s User:app", "10.0.0.0/8"},
		{"listAcl -n N -c DefaultCluster -s app", "Topic:Guarded*"},
		{"deleteAcl -n N -b B -s User:app -r Topic:Other", "success"},
		{"deleteUser -n N -b B -u second", "success"},
		{"copyUser -n N -f B -t N", "copy user of app"},
		{"copyAcl -n N -f B -t N", "copy acl of User:app"},
		{"listAcl -n N -b N", "Topic:Guarded*"},
		{"updateTopic -n N -c DefaultCluster -t Guarded -r 4 -w 4", "success"},
	} {
		args := strings.Fields(step.command)
		for i, a := range args {
			switch a {
			case "N":
				args[i] = namesrv
			case "B":
				args[i] = broker
			}
		}
		if out, err := mqadmin(t, home, args...); err != nil || !strings.Contains(out, step.want) {
			t.Fatalf("%s: %v\n%s", step.command, err, out)
		}
	}
	if out, _ := mqadmin(t, t.TempDir(), "updateTopic", "-n", namesrv, "-b", broker, "-t", "Unsigned"); !strings.Contains(out, "must be signed") {
		t.Errorf("without keys: %s", out)
	}
	const count = 20
	for i, c := range clients {
		options := []string{"--namesrv", namesrv, "--topic", "Guarded", "--access-key", "app", "--secret-key", "app-secret"}
		sent := c.produce(t, append(options, "--count", fmt.Sprint(count))...)
		if len(sent) != count {
			t.Errorf("%s: %d messages acknowledged", c.name, len(sent))
		}
		c.consume(t, count*(i+1), append(options, "--group", "g"+c.name)...)
		p := c.start(t, "produce", "--namesrv", namesrv, "--topic", "Guarded", "--access-key", "app", "--secret-key", "wrong", "--count", "1")
		if err := p.wait(time.Minute); err == nil {
			t.Errorf("%s sent with a wrong key", c.name)
		}
	}
}
