//go:build release

package release

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

var (
	keyFiles = []string{"required-keys.yaml", "optional-keys.yaml", "authentication.yaml"}
	shownKey = regexp.MustCompile(`(?m)^(\S+): (.*?) +# .*$`)
)

// compareConfig compares the values that 'config show' prints.
func compareConfig(t *testing.T, env []string, args ...string) surface {
	t.Helper()
	return compare(t, 150, func(v *version) surface {
		s := surface{}
		for _, m := range shownKey.FindAllStringSubmatch(v.runWithEnv(t, env, append([]string{"config", "show"}, args...)...), -1) {
			s[m[1]] = m[2]
		}
		// The release prints this default as empty, but documents and applies "beginning".
		if key := "sidecar.doors.tail.files[0].from"; v == released && s[key] == `""` {
			s[key] = "beginning"
		}
		if v == released {
			applyRetunedDefaults(s)
		}
		return s
	})
}

// retunedDefaults lists the defaults that differ from the release on purpose. They affect only
// speed, and no file in testdata sets these keys to the old value.
var retunedDefaults = []struct {
	key      *regexp.Regexp
	old, now string
}{
	// Forwarding resumes within 30 s of a link's return.
	{regexp.MustCompile(`^sidecar\.upstreams\.\w+\.backoff\.max$`), "5m", "15s"},
	// 4096 messages in flight limit a link with a round trip of 200 ms to 20,000 a second.
	{regexp.MustCompile(`^sidecar\.upstreams\.\w+\.max_pending$`), "4096", "32768"},
}

func applyRetunedDefaults(s surface) {
	for key, value := range s {
		for _, d := range retunedDefaults {
			if value == d.old && d.key.MatchString(key) {
				s[key] = d.now
			}
		}
	}
}

func TestConfigKeysAndDefaults(t *testing.T) {
	t.Parallel()
	shown := []surface{compareConfig(t, nil)}
	for _, name := range keyFiles {
		shown = append(shown, compareConfig(t, nil, "-c", testdata(name)))
	}

	// A key that is accepted and ignored shows only if the files give it two different values.
	for _, key := range releasedKeys(t) {
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(key), `\*`, `\w+`) + "$")
		values := map[string]bool{}
		for _, s := range shown {
			for name, value := range s {
				if pattern.MatchString(name) {
					values[value] = true
				}
			}
		}
		if len(values) < 2 && !strings.HasPrefix(key, "sidecar.doors.tail.limits.client_") { // must be 0
			t.Errorf("the files in testdata give %s only the values %q", key, slices.Collect(maps.Keys(values)))
		}
	}
}

func TestConfigVariablesAndSetFlags(t *testing.T) {
	t.Parallel()
	for _, name := range keyFiles {
		t.Run(name, func(t *testing.T) {
			var tree map[string]any
			check(t, yaml.Unmarshal([]byte(readFile(t, testdata(name))), &tree))
			var env, flags []string
			eachValue(t, "", tree, func(key, value string) {
				env = append(env, "SLUICE_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
				flags = append(flags, "--set", key+"="+value)
			})
			fromFile := compareConfig(t, []string{"SLUICE_CONFIG=" + testdata(name)})
			for _, s := range []surface{compareConfig(t, env), compareConfig(t, nil, flags...)} {
				if missed := fromFile.breaks(s); len(missed) > 0 {
					t.Errorf("the generated variables or flags differ from the file: %q", missed)
				}
			}
		})
	}
	t.Run("comma-separated list and Kubernetes service links", func(t *testing.T) {
		compareConfig(t, []string{"SLUICE_ROLES=namesrv,broker", "SLUICE_SERVICE_HOST=127.0.0.1", "SLUICE_PORT_9800_TCP_PROTO=tcp"})
	})
}

// eachValue calls f with each dotted key of a YAML document. A list is one value, in flow style.
func eachValue(t *testing.T, prefix string, tree map[string]any, f func(key, value string)) {
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		switch value := tree[name].(type) {
		case map[string]any:
			eachValue(t, prefix+name+".", value, f)
		case string:
			f(prefix+name, value)
		default:
			text, err := json.Marshal(value)
			check(t, err)
			f(prefix+name, string(text))
		}
	}
}

// TestBrokerConfAliases adds one property at a time, so that swapped aliases cannot hide each other.
func TestBrokerConfAliases(t *testing.T) {
	t.Parallel()
	text, tested := "", map[string]bool{}
	for line := range strings.Lines(readFile(t, testdata("broker.conf"))) {
		text += line
		for _, name := range submatches(line, `^(\w+)`) {
			tested[name] = true
			if !t.Run(name, func(t *testing.T) { compareConfig(t, nil, "-c", tempFile(t, "broker.conf", text)) }) {
				return // every longer file would repeat the failure
			}
		}
	}
	compareConfig(t, nil, "-c", tempFile(t, "broker.properties", text))
	for _, name := range releasedAliases(t) {
		if !tested[name] {
			t.Errorf("testdata/broker.conf lacks %s", name)
		}
	}
}

func TestReleasedExamples(t *testing.T) {
	t.Parallel()
	for _, file := range releasedExamples(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			current.run(t, "config", "check", file)
			compareConfig(t, nil, "-c", file)
		})
	}
}
