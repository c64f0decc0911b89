package configs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// awkward would change meaning if it were parsed as YAML, JSON or properties, or expanded again.
const awkward = "hunter2\\u\", x: [${N}$${ #\nroles: y"

var testEnviron = []string{
	"HOME=/home/u", "N=7", "HUB=hub", "HUBS=a:1;b:2", "EMPTY=", "ON=True", "PW=" + awkward, "REF=${file:/none}",
	`LOGIN={"username":"u","password":"${N}"}`,
}

func admin(password string) string { return "access: {admin: {user: u, password: " + password + "}}" }

func parseFile(name, content string, environ ...string) (*Config, error) {
	return Loader{File: name, Environ: append(environ, testEnviron...)}.Parse([]byte(content))
}

// A form is the content of a file and the unmasked value that it must give a key.
type form struct{ content, key, want string }

func checkForms(t *testing.T, name string, forms []form, environ ...string) {
	t.Helper()
	for _, f := range forms {
		c, err := parseFile(name, f.content, environ...)
		if err != nil {
			t.Errorf("%q: %v", f.content, err)
			continue
		}
		got := "missing"
		c.each(func(key string, _ *node, v reflect.Value) {
			if key == f.key {
				got = fmt.Sprint(v)
			}
		})
		if got != f.want {
			t.Errorf("%q: %s is %q, want %q", f.content, f.key, got, f.want)
		}
	}
}

// checkErrors also checks that no error reveals the password hunter2.
func checkErrors(t *testing.T, name string, causes map[string]string) {
	t.Helper()
	for content, want := range causes {
		_, err := parseFile(name, content)
		if _, ok := errors.AsType[Problems](err); !ok || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.200q: got %v, want %q", content, err, want)
		}
	}
}

func TestPlaceholders(t *testing.T) {
	const password = "access.admin.password"
	checkForms(t, "a.yaml", []form{
		{admin("${PW}"), password, awkward},
		{admin("${REF}"), password, "${file:/none}"},
		{admin("'a$b$$c$'"), password, "a$b$$c$"},
		{admin("'a${b'"), password, "a${b"},
		{admin("$${N}${N}"), password, "${N}7"},
		{admin("${env:UNSET:-x}"), password, "x"},
		{admin("~x"), password, "~x"},
		{"data: ${env:HUB}/${EMPTY}${N:-${UNSET}} # ${UNSET}", "data", "hub/7"},
		{"{data: ${EMPTY:-${UNSET:-~/d}}}", "data", "/home/u/d"},
		{"data: a/~/b", "data", "a/~/b"},
		{"broker.id: ${N:?needed}", "broker.id", "7"},
		{"broker.max_message: ${N}Mi", "broker.max_message", "7MiB"},
		{"broker.trace_topic: ${ON}", "broker.trace_topic", "true"},
		{"broker.namesrv: [${HUB}:1, ${HUBS}]", "broker.namesrv", "[hub:1 a:1 b:2]"},
		{"sidecar.inputs.mqtt.listen: unix:~/s", "sidecar.inputs.mqtt.listen", "unix:/home/u/s"},
		{"sidecar.inputs.tail.files: [{topic: t, paths: '~/a;b, ~/c'}]", "sidecar.inputs.tail.files[0].paths", "[/home/u/a;b /home/u/c]"},
		{"sidecar.routes: [{topics: a, upstream: core, set: ['p=${HUB},${property.p};']}]", "sidecar.routes[0].set", "[p=hub,${property.p};]"},
	})
	checkForms(t, "a.yaml", []form{{admin("${SLUICE_PW}"), password, "x"}}, "SLUICE_PW=x")
	checkForms(t, "a.yaml", []form{{"broker.id: ${UNSET}", "broker.id", "7"}}, "SLUICE_BROKER_ID=${N}")
	checkErrors(t, "a.yaml", map[string]string{
		admin("${UNSET}"):           ":1: access.admin.password: the variable UNSET is not set",
		admin("${EMPTY}"):           "EMPTY is empty",
		admin("${PW:hunter2}"):      "${NAME:-default}",
		admin("'${hunter2'"):        "no closing }",
		admin("x${file:/f}"):        "whole value",
		"roles: [broker, ${UNSET}]": "UNSET is not set",
		"broker.id: ${HUB}":         `expanded from "${HUB}"`,
		"data: ~no-such-user/d":     "home directory",
		"data: " + strings.Repeat("${U:-", 20) + strings.Repeat("}", 20): "nested too deeply",
	})
}

func TestDirectoryWithAnUnexpandedNameIsNotAbandoned(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"~/edge", "${HUB}/edge", "${UNSET}/edge"} {
		must(t, os.MkdirAll(dir, 0o700))
		checkErrors(t, "a.yaml", map[string]string{"data: " + dir: "move that directory"})
		if data, err := DataOf(write(t, "data: "+dir)); err == nil {
			t.Errorf("%s: commands would use %s, want an error", dir, data)
		}
	}
}

func TestDataOfExpandsOnlyWhatItNeeds(t *testing.T) {
	t.Setenv("SPOOL", "/srv")
	if data, err := DataOf(write(t, "data: ${SPOOL}/d\n"+admin("${UNSET}"))); data != "/srv/d" || err != nil {
		t.Errorf("got %q, %v", data, err)
	}
	if data, err := DataOf(write(t, "data: ${UNSET}/d")); err == nil {
		t.Errorf("got %q", data)
	}
}

func TestYAMLForms(t *testing.T) {
	checkForms(t, "a.yaml", []form{
		{"broker.namesrv: a:1; b:2;", "broker.namesrv", "[a:1 b:2]"},
		{"reload: {watch: Off}", "reload.watch", "false"},
		{"broker.name: no", "broker.name", "no"},
		{"roles: [Broker, NAMESRV]", "roles", "[broker namesrv]"},
		{"log.level: WARNING", "log.level", "warn"},
		{"sidecar.streams: [{name: default, ack: '', when_full: DROP_OLDEST}]", "sidecar.streams[0].when_full", "drop-oldest"},
		{"sidecar.store.max_bytes: 20Gi", "sidecar.store.max_bytes", "20GiB"},
		{"sidecar.store.max_age: 2 Days 5min", "sidecar.store.max_age", "48h5m"},
		{"sidecar.store.max_age: 0d", "sidecar.store.max_age", "0s"},
		{"broker.id: 1_000", "broker.id", "1000"},
		{"broker.delay_levels: [1s, 2m]", "broker.delay_levels", "1s 2m"},
		{"---\n---\ndata: d\n...\n---\n# end\n", "data", "d"},
		{"# caf\xe9\n\t\nlog:\n\t# c\n  level: debug", "log.level", "debug"},
		{"x-a: &a {id: 1}\nx-b: &b {id: 2}\nbroker: {<<: [*a, *b]}", "broker.id", "1"},
		{"broker: {id: 3, <<: {id: 1}}", "broker.id", "3"},
		{"broker: &b {id: 3, <<: *b}", "broker.id", "3"},
		{"broker: {<<: {store: {dir: a}}, store.dir: b}", "broker.store.dir", "b"},
		{"broker: {<<: {store: {dir: a}}, store.index: no}", "broker.store.dir", "a"},
		{"broker.store.dir: a\nbroker: {store: {index: no}}", "broker.store.dir", "a"},
		{"sidecar.upstreams.core.kind: NATS\nsidecar.upstreams: {core: {stream: S, url: [nats://a, nats://b]}}", "sidecar.upstreams.core.url", "nats://a,nats://b"},
	})
	checkForms(t, "a.yaml", []form{{"{}", "broker.namesrv", "[[::1]:1 b:2]"}}, "SLUICE_BROKER_NAMESRV=[::1]:1;b:2")
}

func TestYAMLErrorsNameLineAndCause(t *testing.T) {
	fixture.Slow(t)
	checkErrors(t, "a.yaml", map[string]string{
		"log:\n  format: json\n\tlevel: debug\ndata: d":   ":3: the line is indented with a tab",
		"log:\n    format: json\n  level: debug\ndata: d": ":3: the indentation",
		"log:\n\u00a0\u00a0level: debug":                  "non-breaking",
		"log:\n  level:debug":                             "space after the colon",
		"data: d\nroles: [*]\n":                           ":2: put a value that starts with *",
		"log: {}\ndata: 'd\nroles: a\n":                   ":2: a quote is not closed",
		`data: "C:\sluice"`:                               "single quotes",
		"data: caf\xe9":                                   "save the file as UTF-8",
		"{\n\t\"data\": \"d\"\n\t\"log\": {}\n}":          ":2: a comma",
		"data: ~":                                         "quotes",
		"broker.listen: [::1]:1":                          "IPv6",
		"log.level: info\nlog: {level: warn}":             ":2: log.level: given twice",
		"log.levle: info":                                 "did you mean log.level?",
		"sidecar.routes[1].upstream: core":                "without gaps",
		"common: &c {id: 1}":                              "x-common",
		"brokerName: b":                                   "write broker.name",
		"brokerName=b\nbrokerId=0":                        ".conf",
		"[log]\nlevel = 'debug'":                          "want YAML",
		admin("*hunter2"):                                 "quotes",
		admin("!hunter2 x"):                               "quotes",
		admin("&hunter2"):                                 "quotes",
		admin("@hunter2"):                                 "quotes",
		admin("a,hunter2"):                                "quotes",
		"access.admin: {password:hunter2}":                "colon and a space",
		"sidecar.upstreams.core: {kind: nats, stream: S, url: 'nats://u:hunter2,x@h'}":                                "percent-encode",
		"x-t: &t [" + strings.Repeat("a,", 500) + "]\nsidecar.routes: [" + strings.Repeat("{topics: *t},", 500) + "]": "expands to more than",
	})
}

func TestPasswordsInURLsAreMasked(t *testing.T) {
	if got := withoutSecrets("nats://u:1/a,b@c@h, tls://i,ws://t@j"); got != "nats://********@h, tls://i,ws://********@j" {
		t.Error(got)
	}
}

func TestEncodings(t *testing.T) {
	for _, order := range []binary.ByteOrder{nil, binary.LittleEndian, binary.BigEndian} {
		encode := func(line string) string {
			if line = "\ufeff" + line + "\r\n"; order == nil {
				return line
			}
			encoded, err := binary.Append(nil, order, utf16.Encode([]rune(line)))
			must(t, err)
			return string(encoded)
		}
		secret := write(t, encode("sésame"))
		checkForms(t, "a.yaml", []form{{encode(admin("'${file:" + secret + "}'")), "access.admin.password", "sésame"}})
		checkForms(t, "a.conf", []form{{encode("authenticationEnabled=true"), "access.authentication", "true"}})
	}
}

func TestBrokerConfForms(t *testing.T) {
	checkForms(t, "a.conf", []form{
		{"brokerName=a\nbrokerName b \nsendMessageThreadPoolNums 4\naclEnable=False", "broker.name", "b"},
		{"# defaults", "broker.namesrv", "[a:1 b:2]"},
		{`namesrvAddr=c\:3`, "broker.namesrv", "[c:3]"},
		{"brokerIP1=fd00::1\nlistenPort=${N}", "broker.advertise", "[fd00::1]:7"},
		{"fileReservedTime=${N}", "broker.store.max_age", "7h"},
		{"authenticationEnabled=${ON}", "access.authentication", "true"},
		{"storePathRootDir=${user.home}/store", "broker.store.dir", "/home/u/store"},
		{"sendMessageThreadPoolNums=4\ncleanResourceInterval=1", "roles", "[broker]"},
		{"flushDiskType=async_flush", "broker.flush", "async"},
		{"storePathRootDir=~/s\nstorePathIndex=${HOME}/s/index", "broker.store.dir", "/home/u/s"},
		{`initAuthenticationUser={"username":"u","password":"${PW}"}`, "access.admin.password", awkward},
		{`initAuthenticationUser={"username":"u","password":"a\\"b"}`, "access.admin.password", `a"b`},
		{"initAuthenticationUser=${LOGIN}", "access.admin.password", "${N}"},
	}, "NAMESRV_ADDR=a:1;b:2")
	checkForms(t, "a.yaml", []form{{"{}", "broker.namesrv", "[127.0.0.1:9876]"}}, "NAMESRV_ADDR=a:1")
	checkErrors(t, "a.conf", map[string]string{
		"roles: [sidecar]":                         ".yaml",
		`{"roles": ["sidecar"]}`:                   ".yaml",
		"brokerName=b\naccess.authentication=true": ":2: access.authentication is a key",
		"tickTime=2000\ndataDir=/x":                "no broker property",
		`brokerUrl = "tcp://a"`:                    "no broker property",
		`storePathRootDir=D:\rocketmq\store`:       "separate directories with /",
		"SLUICE_ROLES=sidecar":                     "no broker property",
		"secretKey: hunter2":                       "no broker property",
		`<?xml version="1.0"?>`:                    "no broker property",
		"\x1f\x8b\x08\x00":                         "binary",
		"brokerId=0 # master":                      "trailing comment",
		`initAuthenticationUser={"username":"u","password":"hunter2\"b"}`: "double them",
		`storePathRootDir=C:\users`:                                       "four hexadecimal digits",
		"brokerIP1=${UNSET}":                                              "UNSET is not set",
	})
}

func TestStoreWithBackslashesInItsNameNeedsThemDoubled(t *testing.T) {
	dir := filepath.Join(t.TempDir(), `D:\rocketmq\store`)
	must(t, os.Mkdir(dir, 0o700))
	checkErrors(t, "a.conf", map[string]string{"storePathRootDir=" + dir: "double them"})
	checkForms(t, "a.conf", []form{{"storePathRootDir=" + strings.ReplaceAll(dir, `\`, `\\`), "broker.store.dir", dir}})
}

func TestWarnings(t *testing.T) {
	for _, tt := range []struct{ name, content, want string }{
		{"a.conf", "namesrvAddr=hub:1", "set brokerIP1"},
		{"a.conf", "namesrvAddr=hub:1\nbrokerIP1=192.0.2.1", ""},
		{"a.conf", "namesrvAddr=[::1]:1;localhost:1", ""},
		{"a.conf", "brokerId=0\nAuthenticationEnable=true", "nearest known property is authenticationEnabled"},
		{"a.yaml", "broker: {namesrv: hub:1, advertise: localhost:1}", "broker.advertise"},
		{"a.yaml", soleUpstream("url: nats://a, stream: S, subject: '{edge_id}.{topic}'"), "subject: has braces that are sent"},
		{"a.yaml", soleUpstream("url: mqtt://a, topic: 'a/{{ topic }}'"), "topic: has braces that are sent"},
		{"a.yaml", "broker.namesrv: hub:1\nroles: sidecar", "broker: has no effect, because roles does not include broker"},
		{"a.yaml", admin("${file:" + write(t, "x\n  \n") + "}"), ""},
		{"a.yaml", admin("${file:" + write(t, "x \n") + "}"), "white space"},
		{"a.yaml", "access.admin: {user: u, password_file: " + write(t, "x \n") + "}", "white space"},
		{"a.yaml", admin("$PW"), "used literally"},
		{"a.yaml", admin("“x”"), "straight quotes"},
	} {
		c, err := parseFile(tt.name, tt.content)
		must(t, err)
		if got := strings.Join(c.Notes(), "\n"); !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%q: notes %q, want %q", tt.content, got, tt.want)
		}
	}
}

func TestShowPrintsALoadableFile(t *testing.T) {
	fixture.Slow(t)
	files, err := filepath.Glob("examples/*.yaml")
	must(t, err)
	for _, file := range append(files, write(t, `
data: $${N}
sidecar.edge_id: "null"
sidecar.streams: [{name: default}]
sidecar.inputs: {mqtt: {listen: "[::1]:1", topic_map: []}, tail.files: [{paths: ["/a,b"], topic: t}]}
sidecar.upstreams.core: {kind: nats, url: nats://a, stream: S, timeout: 5m, profiles: [{name: lte}]}
`)) {
		c := load(t, Loader{File: file, Outside: true})
		var printed strings.Builder
		must(t, c.Show(&printed))
		if changes := Diff(c, load(t, Loader{File: write(t, printed.String())})); len(changes) > 0 {
			t.Errorf("%s: %+v", file, changes)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("x-a: &a {id: ${N:-1}}\nbroker: {<<: [*a], store.dir: ~/d}\nsidecar.routes[0].topics: a;b\n---\n")
	f.Add("brokerName \\u0061\\\n b\nlistenPort:${N}\ninitAuthenticationUser=${LOGIN}")
	f.Fuzz(func(t *testing.T, content string) {
		for _, name := range []string{"a.yaml", "a.conf"} {
			_, err := parseFile(name, content)
			if _, ok := errors.AsType[Problems](err); err != nil && !ok {
				t.Errorf("%s: error without an origin: %v", name, err)
			}
		}
		if got, err := newEnvironment(nil).substitute(&node{}, escapePlaceholders(content), 0); got != content || err != nil {
			t.Errorf("escaped text expands to %q, %v", got, err)
		}
	})
}

func TestEmptyFileNeedsRolesFromElsewhere(t *testing.T) {
	for _, file := range [][2]string{{"a.yaml", ""}, {"a.yaml", "\ufeff \r\n"}, {"a.yaml", "# Written by sluice join.\n---\n"}, {"a.yaml", "null\n"}, {"a.conf", "\n"}} {
		name, text := file[0], []byte(file[1])
		if _, err := (Loader{File: name, Set: []string{"data=d"}}).Parse(text); err == nil || !strings.Contains(err.Error(), name+": the file is empty") {
			t.Errorf("%q: %v", text, err)
		}
		for _, l := range []Loader{{File: name, Set: []string{"roles=sidecar"}}, {File: name, Environ: []string{"SLUICE_ROLES=sidecar"}}} {
			c, err := l.Parse(text)
			must(t, err)
			if !strings.Contains(strings.Join(c.Notes(), "\n"), "is empty") {
				t.Errorf("%q: the notes are %q", text, c.Notes())
			}
		}
	}
}
