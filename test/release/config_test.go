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

var shownKey = regexp.MustCompile(`(?m)^(\S+): (.*?) +# .*$`)

// originalNames undoes the renaming of keys in the text that people read.
var originalNames = strings.NewReplacer(
	"sidecar.inputs.mqtt.topic_map", "sidecar.doors.mqtt.routes", "sidecar.inputs.", "sidecar.doors.", "sidecar.routes", "sidecar.lanes")

// TestConfigKeysInJSON requires the names by which programs look values up.
func TestConfigKeysInJSON(t *testing.T) {
	t.Parallel()
	compare(t, since(fourthRelease), atLeast{150}, func(t *testing.T, v *version) surface {
		s := surface{}
		for _, setting := range decode[[]struct{ Key, Value string }](t, v.run(t, "config", "show", "--json")) {
			s[setting.Key] = setting.Value
		}
		return s
	})
}

// compareConfig compares the values that 'config show' prints.
func compareConfig(t *testing.T, some []*version, env []string, args ...string) map[*version]surface {
	t.Helper()
	return compare(t, some, atLeast{150}, func(t *testing.T, v *version) surface {
		s := surface{}
		for _, m := range shownKey.FindAllStringSubmatch(v.runWithEnv(t, env, append([]string{"config", "show"}, args...)...), -1) {
			s[originalNames.Replace(m[1])] = m[2]
		}
		if v.name == firstRelease {
			// It prints this default as empty, but documents and applies "beginning".
			if key := "sidecar.doors.tail.files[0].from"; s[key] == `""` {
				s[key] = "beginning"
			}
			applyRetunedDefaults(s)
		}
		return s
	})
}

// retunedDefaults lists the defaults that differ from the first release on purpose. They affect only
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
	shown := []map[*version]surface{compareConfig(t, since(firstRelease), nil)}
	for _, file := range inputs(t, "*.yaml") {
		t.Run(file.name, func(t *testing.T) { shown = append(shown, compareConfig(t, file.releases, nil, "-c", file.path)) })
	}

	// A key that is accepted and ignored shows only if the files give it two different values.
	for _, released := range since(firstRelease) {
		values := map[string][]string{}
		for _, surfaces := range shown {
			for name, value := range surfaces[released] {
				key := elementName.ReplaceAllString(name, "$1$2*")
				values[key] = append(values[key], value)
			}
		}
		for _, key := range releasedKeys(t, released) {
			if distinct := slices.Compact(slices.Sorted(slices.Values(values[key]))); len(distinct) < 2 && !singleValued.MatchString(key) {
				t.Errorf("%s: the files in testdata give %s only the values %q", released.name, key, distinct)
			}
		}
	}
}

var (
	// elementName matches the index in a list or the name in a table, and what precedes it.
	elementName = regexp.MustCompile(`(\[)\d+|^((?:sidecar|broker)\.(?:upstreams|downlinks)\.)\w+`)
	// singleValued matches the keys for which only the default is valid, and a required secret, which is always printed masked.
	singleValued = regexp.MustCompile(`^sidecar\.(doors\.tail\.limits\.client_\w+|replication\.(protocol|classic_allow))$|\.upstreams\.\*\.headers\[\*\]\.value$`)
)

func TestConfigVariablesAndSetFlags(t *testing.T) {
	t.Parallel()
	for _, file := range inputs(t, "*.yaml") {
		t.Run(file.name, func(t *testing.T) {
			var tree map[string]any
			check(t, yaml.Unmarshal([]byte(readFile(t, file.path)), &tree))
			var env, flags []string
			eachValue(t, "", tree, func(key, value string) {
				env = append(env, "SLUICE_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
				flags = append(flags, "--set", key+"="+value)
			})
			fromFile := compareConfig(t, file.releases, []string{"SLUICE_CONFIG=" + file.path})
			expectAsFile := func(t *testing.T, generated map[*version]surface) {
				for released, s := range generated {
					if missed := fromFile[released].breaks(s); len(missed) > 0 {
						t.Errorf("%s: the generated settings differ from the file: %q", released.name, missed)
					}
				}
			}
			t.Run("variables", func(t *testing.T) { expectAsFile(t, compareConfig(t, file.releases, env)) })
			t.Run("flags", func(t *testing.T) { expectAsFile(t, compareConfig(t, file.releases, nil, flags...)) })
		})
	}
	t.Run("comma-separated list and Kubernetes service links", func(t *testing.T) {
		compareConfig(t, since(firstRelease), []string{"SLUICE_ROLES=namesrv,broker", "SLUICE_SERVICE_HOST=127.0.0.1", "SLUICE_PORT_9800_TCP_PROTO=tcp"})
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
	tested := map[string][]*version{}
	for _, file := range inputs(t, "*.conf") {
		all := readFile(t, file.path)
		for _, name := range submatches(all, `(?m)^(\w+)`) {
			tested[name] = append(tested[name], file.releases...)
		}
		t.Run(file.name, func(t *testing.T) {
			t.Parallel()
			text := ""
			for line := range strings.Lines(all) {
				text += line
				for _, name := range submatches(line, `^(\w+)`) {
					if !t.Run(name, func(t *testing.T) { compareConfig(t, file.releases, nil, "-c", tempFile(t, "broker.conf", text)) }) {
						return // every longer file would repeat the failure
					}
				}
			}
			compareConfig(t, file.releases, nil, "-c", tempFile(t, "broker.properties", text))
		})
	}
	for _, released := range since(firstRelease) {
		for _, name := range releasedAliases(t, released) {
			if !slices.Contains(tested[name], released) {
				t.Errorf("no .conf file in testdata gives %s the property %s", released.name, name)
			}
		}
	}
}

func TestReleasedExamples(t *testing.T) {
	t.Parallel()
	eachRelease(t, since(firstRelease), func(t *testing.T, released *version) {
		for _, file := range releasedExamples(t, released) {
			t.Run(filepath.Base(file), func(t *testing.T) {
				current.run(t, "config", "check", file)
				compareConfig(t, []*version{released}, nil, "-c", file)
			})
		}
	})
}
