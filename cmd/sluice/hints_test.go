package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
)

func TestHintIsRightOrAbsent(t *testing.T) {
	for line, want := range map[string]string{
		"pub t 1 --server x":          `did you mean "send"?`,
		"-c x.yaml pub t":             `did you mean "send"?`,
		"pub --help":                  `did you mean "send"?`,
		"help tail":                   `did you mean "consume"?`,
		"help topic ls":               `did you mean "list"?`,
		"topic produce t":             `did you mean "sluice send"?`,
		"topics ls":                   `did you mean "topic list"?`,
		"describe topic t":            `did you mean "topic describe"?`,
		"updateTopic -t t":            `did you mean "topic update"?`,
		"broker start":                `did you mean "run"?`,
		"sidecar status":              `did you mean "status"?`,
		"server ls":                   `did you mean "cluster list"?`,
		"routes":                      `did you mean "upstream list"?`,
		"logs -f":                     `did you mean "edge logs"?`,
		"edge rm a":                   `did you mean "forget" or "revoke"?`,
		"edge dlq list":               "use 'sluice dlq' with --edge ID",
		"status shop-1":               "use --edge ID",
		"status dismis":               `did you mean "dismiss"?`,
		"run x.yaml":                  "name the file with -c",
		"stop":                        "see sluice --help",
		"broker add":                  "see sluice --help",
		"spool start":                 "see sluice spool --help",
		"upstream rm core":            "see sluice upstream --help",
		"topic --list":                `did you mean "sluice topic list"?`,
		"run --confg=x":               `did you mean "--config"?`,
		"status -json":                `did you mean "--json"?`,
		"send --bootstrap-server x":   `did you mean "--namesrv"?`,
		"send -t t":                   "TOPIC is an argument: sluice send TOPIC [MESSAGE|-] [flags]",
		"send -T":                     "see sluice send --help",
		"query -t t":                  `did you mean "--topic"?`,
		"consume t --from-beginning":  `did you mean "--from first"?`,
		"acl grant --from-beginning":  "see sluice acl grant --help",
		"status --host x":             "see sluice status --help",
		"user create u --password=pw": `--password; did you mean "--password-file"?`,
	} {
		got := call(t, nil, strings.Fields(line)...)
		if got.code != exitUsage || !strings.HasSuffix(got.err, want+"\n") {
			t.Errorf("%s: %+v, want %s", line, got, want)
		}
	}
}

func TestArgumentGetsAHintOnlyAfterAFailure(t *testing.T) {
	route := commandsBelow(newRoot(streams{}), []string{"route"})[0]
	err := explainFailure(route, route.ParseFlags([]string{"list"}))
	if err != nil {
		t.Fatal(err)
	}
	err = explainFailure(route, errors.New("no such topic"))
	if !strings.Contains(err.Error(), "sluice upstream list") {
		t.Error(err)
	}
}

func TestEveryCommandHintExists(t *testing.T) {
	root := newRoot(streams{})
	for _, row := range foreignCommands {
		for meaning := range strings.SplitSeq(row.meanings, ", ") {
			if len(commandsBelow(root, []string{meaning})) == 0 {
				t.Errorf("there is no command %q", meaning)
			}
		}
	}
}

func TestRemovedSecondNameOfAFlagNamesTheFirst(t *testing.T) {
	for line, want := range map[string]string{
		"edge token --topics a":      `did you mean "--send"?`,
		"edge update a --topics a":   `did you mean "--send"?`,
		"edge token --receive a":     `did you mean "--consume"?`,
		"edge update a --receive a":  `did you mean "--consume"?`,
		"edge update --edges a":      "ID is an argument",
		"edge list --edges a":        "PATTERN is an argument",
		"edge logs --id a":           "ID is an argument",
		"topic list --tlsca ca.pem":  `did you mean "--tls-ca"?`,
		"topic list --tlscert a.pem": `did you mean "--tls-cert"?`,
		"topic list --tlskey a.key":  `did you mean "--tls-key"?`,
		"topic list --tlsinsecure":   `did you mean "--tls-insecure"?`,
	} {
		call(t, nil, strings.Fields(line)...).want(t, exitUsage, want)
	}
}

func TestEveryFlagHintExists(t *testing.T) {
	root := newRoot(streams{})
	for _, row := range foreignFlags {
		for meaning := range strings.SplitSeq(row.meanings, ", ") {
			if !meaningExists(root, meaning) {
				t.Errorf("no command has %q", meaning)
			}
		}
		for word := range strings.SplitSeq(row.words, ", ") {
			path, flag, scoped := strings.Cut(word, " -")
			cmd, _, _ := root.Find(strings.Fields(path))
			if scoped && (shortPath(cmd) != path || flagHint(cmd, strings.TrimPrefix(flag, "-")) == "") {
				t.Errorf("%q gets no hint", word)
			}
		}
	}
}

// meaningExists reports whether a meaning of foreignFlags is a valid setting, a command, or a flag or argument of one.
func meaningExists(root *cobra.Command, meaning string) (found bool) {
	setting, isSetting := strings.CutPrefix(meaning, "--set ")
	if isSetting {
		_, err := configs.Loader{Set: []string{strings.Replace(setting, "ROLE", "broker", 1)}}.Load()
		return err == nil
	}
	eachCommand(root, func(cmd *cobra.Command) {
		found = found || cmd.CommandPath() == meaning || !strings.HasPrefix(meaning, "sluice ") && adviceFor(cmd, meaning) != ""
	})
	return found
}
