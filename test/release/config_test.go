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

// inputs returns the paths of the configuration files that match a pattern. They are only printed, never run. Together
// they give every key of the newest release a value other than its default.
func inputs(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(testdata("config", pattern))
	check(t, err)
	if len(paths) == 0 {
		t.Fatalf("testdata/config has no %s", pattern)
	}
	return paths
}

// TestConfigKeysInJSON requires the names by which programs look values up.
func TestConfigKeysInJSON(t *testing.T) {
	t.Parallel()
	compare(t, 150, func(t *testing.T, v *version) surface {
		s := surface{}
		for _, setting := range decode[[]struct{ Key, Value string }](t, v.run(t, "config", "show", "--json")) {
			s[setting.Key] = setting.Value
		}
		return s
	})
}

// compareConfig compares the values that 'config show' prints.
func compareConfig(t *testing.T, env []string, args ...string) surface {
	t.Helper()
	return compare(t, 150, func(t *testing.T, v *version) surface {
		s := surface{}
		for _, m := range shownKey.FindAllStringSubmatch(v.runWithEnv(t, env, append([]string{"config", "show"}, args...)...), -1) {
			s[m[1]] = m[2]
		}
		return s
	})
}

func TestConfigKeysAndDefaults(t *testing.T) {
	t.Parallel()
	shown := []surface{compareConfig(t, nil)}
	for _, file := range inputs(t, "*.yaml") {
		t.Run(filepath.Base(file), func(t *testing.T) { shown = append(shown, compareConfig(t, nil, "-c", file)) })
	}

	// A key that is accepted and ignored shows only if the files give it two different values.
	values := map[string][]string{}
	for _, s := range shown {
		for name, value := range s {
			key := elementName.ReplaceAllString(name, "$1$2*")
			values[key] = append(values[key], value)
		}
	}
	for _, key := range releasedKeys(t) {
		if distinct := slices.Compact(slices.Sorted(slices.Values(values[key]))); len(distinct) < 2 && !singleValued.MatchString(key) {
			t.Errorf("the files in testdata give %s only the values %q", key, distinct)
		}
	}
}

var (
	// elementName matches the index in a list or the name in a table, and what precedes it.
	elementName = regexp.MustCompile(`(\[)\d+|^((?:sidecar|broker)\.(?:upstreams|downlinks)\.)\w+`)
	// singleValued matches the keys for which only the default is valid, and a required secret, which is always printed masked.
	singleValued = regexp.MustCompile(`^sidecar\.(inputs\.tail\.limits\.client_\w+|replication\.(protocol|classic_allow))$|\.upstreams\.\*\.headers\[\*\]\.value$`)
)

func TestConfigVariablesAndSetFlags(t *testing.T) {
	t.Parallel()
	for _, file := range inputs(t, "*.yaml") {
		t.Run(filepath.Base(file), func(t *testing.T) {
			var tree map[string]any
			check(t, yaml.Unmarshal([]byte(readFile(t, file)), &tree))
			var env, flags []string
			eachValue(t, "", tree, func(key, value string) {
				env = append(env, "SLUICE_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
				flags = append(flags, "--set", key+"="+value)
			})
			fromFile := compareConfig(t, []string{"SLUICE_CONFIG=" + file})
			expectAsFile := func(t *testing.T, generated surface) {
				if missed := fromFile.breaks(generated); len(missed) > 0 {
					t.Errorf("the generated settings differ from the file: %q", missed)
				}
			}
			t.Run("variables", func(t *testing.T) { expectAsFile(t, compareConfig(t, env)) })
			t.Run("flags", func(t *testing.T) { expectAsFile(t, compareConfig(t, nil, flags...)) })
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
	var tested []string
	for _, file := range inputs(t, "*.conf") {
		all := readFile(t, file)
		tested = append(tested, submatches(all, `(?m)^(\w+)`)...)
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			text := ""
			for line := range strings.Lines(all) {
				text += line
				for _, name := range submatches(line, `^(\w+)`) {
					if !t.Run(name, func(t *testing.T) { compareConfig(t, nil, "-c", tempFile(t, "broker.conf", text)) }) {
						return // every longer file would repeat the failure
					}
				}
			}
			compareConfig(t, nil, "-c", tempFile(t, "broker.properties", text))
		})
	}
	for _, name := range releasedAliases(t) {
		if !slices.Contains(tested, name) {
			t.Errorf("no .conf file in testdata has the property %s", name)
		}
	}
}

func TestReleasedExamples(t *testing.T) {
	t.Parallel()
	// The changelog's step for the examples that listen beyond loopback without a login.
	var upgradeStep []string
	for _, listener := range []string{"NAMESRV", "BROKER", "SIDECAR_INPUTS_ROCKETMQ", "SIDECAR_INPUTS_HTTP"} {
		upgradeStep = append(upgradeStep, "SLUICE_"+listener+"_ANONYMOUS=true")
	}
	for _, file := range releasedExamples(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			current.runWithEnv(t, upgradeStep, "config", "check", file)
			compareConfig(t, nil, "-c", file)
		})
	}
}
