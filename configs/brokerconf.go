package configs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/knadh/koanf/providers/confmap"

	"github.com/sluicemq/sluice/internal/text/hint"
	"github.com/sluicemq/sluice/internal/text/javaprops"
)

// isBrokerConf tells whether a configuration file is one of Apache RocketMQ's broker, which are
// Java properties.
func isBrokerConf(name string) bool {
	ext := strings.ToLower(filepath.Ext(name))
	return ext == ".conf" || ext == ".properties"
}

// brokerConfAliases maps the properties named in conf tags to their keys.
var brokerConfAliases = sync.OnceValue(func() map[string]string {
	keys := map[string]string{}
	newSchema().walk("", func(key string, n *node) {
		for _, alias := range n.aliases {
			keys[alias] = key
		}
	})
	return keys
})

// fixedProperties have one supported value. Ignoring another would silently drop a guarantee.
var fixedProperties = map[string]struct{ value, otherwise string }{
	"timerWheelEnable":      {"true", "the timer for delayed messages is always enabled; leave the property out"},
	"brokerPermission":      {"6", "set the permission of each topic"},
	"enableDLegerCommitLog": {"false", "DLedger stores have a different format; copy the messages with a consumer and a producer"},
	"enableControllerMode":  {"false", "Sluice's brokers use Sluice's own controllers, not Apache's; leave the property out, and set broker.replication.role=auto, broker.replication.id and broker.replication.controllers with --set or in a YAML file"},
	"priorityOrderAsc":      {"true", "the highest queue of a priority topic is always served first; reverse the producers' priorities"},
	"storeType":             {"default", "stores in RocksDB have a different format; copy the messages with a consumer and a producer"},
	"enableConsumeQueueExt": {"false", "consume queue extension files are not written; leave the property out"},
	"aclEnable":             {"false", "this is the access control of RocketMQ before 5.3; set authenticationEnabled and authorizationEnabled, and create the users and rules of plain_acl.yml with mqadmin createUser and createAcl"},
}

// storeSubdirectories are properties that must name their usual directory under storePathRootDir.
var storeSubdirectories = map[string]string{
	"storePathCommitLog": "commitlog", "storePathConsumeQueue": "consumequeue", "storePathIndex": "index",
}

// knownProperties returns all properties that cause no note.
var knownProperties = sync.OnceValue(func() []string {
	return slices.Concat(sortedKeys(brokerConfAliases()), sortedKeys(fixedProperties), sortedKeys(storeSubdirectories), haProperties, []string{
		"brokerIP1", "listenPort", "bindAddress", // read by setAddresses
		"deleteWhen", "enableLmq", "appendCkForBatchDispatch", // need no setting
	})
})

// camelCase matches names in the style of Apache's properties.
var camelCase = regexp.MustCompile(`^[a-z][a-z0-9]*[A-Z][A-Za-z0-9]*$`)

// tuningProperty matches the vocabulary of Apache's several hundred broker properties that Sluice ignores.
var tuningProperty = regexp.MustCompile(`(?i)broker|message|msg|commit|consume|subscription|topic|queue|transaction|` +
	`threadpool|flush|transient|mapp?ed|pagecache|polling|slave|epoll|server(socket|worker|selector|channel)|^(ha(listen|master|send)|timer|disk|store)`)

// A brokerConfReader translates properties into keys.
type brokerConfReader struct {
	*source
	given map[string]javaprops.Property
	flat  map[string]any // by full key
	notes []string
}

// brokerConf reads a broker.conf of Apache RocketMQ into the keys that mean the same. Properties
// that mean nothing here are told in notes.
func (b *layers) brokerConf(data []byte, at Origin) error {
	r := &brokerConfReader{source: b.newSource(at), given: map[string]javaprops.Property{}, flat: map[string]any{}}
	properties, err := javaprops.Parse(string(data))
	if syntax, ok := errors.AsType[*javaprops.SyntaxError](err); ok {
		return Problems{{Origin: r.originOf(syntax.Line), Text: syntax.Cause}}
	}
	for i := range properties {
		p := &properties[i]
		p.Key, p.Value = strings.Trim(p.Key, invisibleSpaces), strings.TrimSpace(p.Value) // Apache's broker trims strings too
		r.given[p.Key] = *p
	}
	if syntax := detectOtherFormat(properties); syntax != nil {
		return Problems{{Origin: r.originOf(syntax.line), Text: syntax.cause}}
	}
	r.set("roles", RoleBroker, 0)
	r.set("broker.store.delete_unread", "true", 0)
	for _, name := range sortedKeys(r.given) {
		if r.proceed(0) {
			r.translate(r.given[name])
		}
	}
	r.setAddresses()
	b.ha = r.setReplication()
	r.checkStorePaths()
	if p, ok := r.given["flushIntervalCommitLog"]; ok && r.flat["broker.flush"] != FlushAsync {
		r.note(p, "is ignored: without flushDiskType=ASYNC_FLUSH every message is flushed before it is acknowledged")
		delete(r.flat, "broker.flush_interval")
		delete(r.origins, "broker.flush_interval")
	}
	const variable = "NAMESRV_ADDR"
	if _, ok := r.given["namesrvAddr"]; !ok && b.env.values[variable] != "" {
		r.at = Origin{Source: FromEnv, Name: variable}
		r.set("broker.namesrv", b.env.values[variable], 0)
	}
	if err := b.load(confmap.Provider(r.flat, "."), nil, r.source); err != nil {
		return err
	}
	b.took(r.source)
	b.notes = append(b.notes, r.notes...)
	return nil
}

// detectOtherFormat rejects a file that is not a broker.conf. Almost any text parses as properties,
// and would give a broker with all defaults.
func detectOtherFormat(properties []javaprops.Property) *syntaxError {
	const fix = "a .conf or .properties file is read as a RocketMQ broker.conf, with lines such as brokerName=broker-a; if this is YAML or JSON, rename it to end in .yaml"
	recognized, foreignLine := false, 0
	for _, p := range properties {
		switch {
		case newSchema().lookup(p.Key) != nil:
			return &syntaxError{p.Line, p.Key + " is a key of Sluice's YAML format, but " + fix}
		case slices.Contains(knownProperties(), p.Key):
			recognized = true
		case camelCase.MatchString(p.Key) && tuningProperty.MatchString(p.Key) && !strings.HasPrefix(p.Raw, p.Key+":") && !strings.Contains(p.Value, `"`):
			recognized = true
		default:
			foreignLine = cmp.Or(foreignLine, p.Line)
		}
	}
	if !recognized && foreignLine > 0 {
		return &syntaxError{foreignLine, "found no broker property: " + fix}
	}
	return nil
}

func (r *brokerConfReader) translate(p javaprops.Property) {
	if key, ok := brokerConfAliases()[p.Key]; ok {
		r.setAlias(key, p)
		return
	}
	switch fixed, isFixed := fixedProperties[p.Key]; {
	case isFixed:
		if value, ok := r.expanded(p); ok && !strings.EqualFold(value, fixed.value) {
			r.problem(p.Key, p.Line, "%q is not supported: %s", value, fixed.otherwise)
		}
	case slices.Contains(knownProperties(), p.Key):
	case !camelCase.MatchString(p.Key) && !strings.ContainsAny(p.Raw, "=:"):
		r.problem("", p.Line, "want key=value; a comment starts with #")
	default:
		advice := ""
		if name := keyPrefix(p.Key); len(r.notes) < maxProblems {
			if similar := hint.Nearest(name, knownProperties()); similar != "" {
				advice = "; the nearest known property is " + similar
			}
		}
		r.note(p, "has no effect in Sluice and is ignored"+advice)
	}
}

func (r *brokerConfReader) note(p javaprops.Property, message string) {
	r.notes = append(r.notes, fmt.Sprintf("%s: %s %s", r.originOf(p.Line), keyPrefix(p.Key), message))
}

// set expands and parses the value of a key.
func (r *brokerConfReader) set(key, raw string, line int) {
	r.at.Line = line
	if v, ok := r.plain(r.schema.lookup(key), key, raw); ok {
		r.flat[key] = v
	}
}

// expanded returns the value of a property that must be inspected before it is set.
func (r *brokerConfReader) expanded(p javaprops.Property) (string, bool) {
	value, err := r.env.substitute(&node{}, p.Value, 0)
	if err != nil {
		r.problem(p.Key, p.Line, "%s", err)
	}
	return strings.TrimSpace(value), err == nil
}

// setAlias converts a property's value according to the type and conf tag of its key.
func (r *brokerConfReader) setAlias(key string, p javaprops.Property) {
	n := r.schema.lookup(key)
	if n.kind == section {
		r.setLogin(key, p, n.aliasArgs[0], n.aliasArgs[1])
		return
	}
	if strings.IndexAny(p.Value, `"'`) == 0 || strings.Contains(p.Value, " #") || strings.Contains(p.Value, "\t#") {
		const cause = "has quotes or a trailing comment, which Java reads as part of the value; remove them"
		if n.format != formatPath {
			r.problem(p.Key, p.Line, cause)
			return
		}
		r.note(p, cause) // a store may exist under this name
	}
	if n.format == formatPath {
		r.setPath(key, p)
		return
	}
	if n.kind != boolean && len(n.aliasArgs) == 0 {
		r.set(key, p.Value, p.Line)
		return
	}
	value, ok := r.expanded(p)
	switch number, err := strconv.ParseInt(value, 10, 64); {
	case !ok:
	case n.kind == boolean && (strings.EqualFold(value, "true") || strings.EqualFold(value, "false")):
		r.set(key, value, p.Line)
	case n.kind == boolean:
		r.problem(p.Key, p.Line, "want true or false; Apache's broker would read %q as false", value)
	case err != nil || number < 0 || number > math.MaxInt32*1000:
		r.problem(p.Key, p.Line, "%q is not a whole number of %s; write digits only", value, n.aliasArgs[0])
	default:
		r.set(key, value+n.aliasArgs[0], p.Line)
	}
}

// setPath rejects a path if a directory has its backslashes as written. That may be a store of 0.0.589, which did
// not read them as escapes, and another directory would lack its messages.
func (r *brokerConfReader) setPath(key string, p javaprops.Property) {
	switch written := strings.TrimSpace(p.RawValue); {
	case written != p.Value && isDirectory(written):
		r.problem(p.Key, p.Line, "names an existing directory with backslashes, which Java reads as escapes; double them")
	case strings.ContainsFunc(p.Value, unicode.IsControl):
		r.problem(p.Key, p.Line, "Java reads a backslash as an escape, which gives the path %q; separate directories with /", p.Value)
	default:
		r.set(key, p.Value, p.Line)
	}
}

// setLogin reads a Login from a JSON object. Placeholders in its strings are expanded after
// parsing, so a password needs no JSON escapes. Errors do not quote the value.
func (r *brokerConfReader) setLogin(key string, p javaprops.Property, userField, passwordField string) {
	object, fromVariable := p.Value, strings.HasPrefix(p.Value, "${")
	if fromVariable {
		var ok bool
		if object, ok = r.expanded(p); !ok {
			return
		}
	}
	var fields map[string]string
	err := json.Unmarshal([]byte(object), &fields)
	if err != nil && strings.Contains(p.RawValue, `\`) {
		r.problem(p.Key, p.Line, "is not JSON after Java has read its backslashes as escapes; double them")
		return
	}
	user, password := fields[userField], fields[passwordField]
	if err != nil || user == "" || password == "" {
		r.problem(p.Key, p.Line, `want {"%s":"…","%s":"…"}`, userField, passwordField)
		return
	}
	if fromVariable {
		user, password = escapePlaceholders(user), escapePlaceholders(password)
	}
	r.set(key+".user", user, p.Line)
	r.set(key+".password", password, p.Line)
}

// setAddresses builds the listen and advertised addresses. Apache's broker always listens on every
// interface; Sluice does so only if brokerIP1 names an address other than 127.0.0.1.
func (r *brokerConfReader) setAddresses() {
	line := 0
	part := func(name string) string {
		value, _ := r.expanded(r.given[name])
		line = max(line, r.given[name].Line)
		return escapePlaceholders(strings.Trim(value, "[]"))
	}
	host, port, _ := net.SplitHostPort(r.schema.lookup("broker.listen").fallback)
	ip, bind, port := part("brokerIP1"), part("bindAddress"), cmp.Or(part("listenPort"), port)
	if ip != "" {
		r.set("broker.advertise", net.JoinHostPort(ip, port), r.given["brokerIP1"].Line)
		if ip != host {
			host = "0.0.0.0"
		}
	}
	r.set("broker.listen", net.JoinHostPort(cmp.Or(bind, host), port), line)
}

// checkStorePaths rejects parts of the store outside its directory.
func (r *brokerConfReader) checkStorePaths() {
	const key = "broker.store.dir"
	root, _ := r.flat[key].(string)
	for name, dir := range storeSubdirectories {
		p, ok := r.given[name]
		if !ok {
			continue
		}
		switch path, e := r.env.expandValue(r.schema.lookup(key), p.Value); {
		case e.err != nil:
			r.problem(name, p.Line, "%s", e.err)
		case root == "" || filepath.Clean(path) != filepath.Join(root, dir):
			r.problem(name, p.Line, "Sluice keeps a store in one directory: move this one to %s of storePathRootDir and leave the property out", dir)
		}
	}
}
