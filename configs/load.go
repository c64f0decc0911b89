package configs

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/providers/rawbytes"
	"github.com/knadh/koanf/v2"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/internal/text/textfile"
)

// A Loader knows where one process finds its configuration. The zero Loader loads the
// defaults alone.
type Loader struct {
	File    string   // path of a YAML file, or of a broker.conf of Apache RocketMQ; empty: none
	Environ []string // as os.Environ gives it; nil: no environment
	Set     []string // key=value, in the order of the command line
	Outside bool     // of the service: a secret that is out of reach is a note, not a problem
	Overlay Overlay
	WhatIf  []string       // key=value like Set, but these also win over the overlay; never for a process
	Values  *redact.Values // collects the expanded variables and the logins; may be nil
	// OldNames allows the original names of renamed keys. A last good configuration may have run with them, in its text,
	// its variables or its flags.
	OldNames bool

	machine *machine // nil: the one that runs the process
}

// Load reads and checks everything anew. The error is Problems unless the file cannot be read.
func (l Loader) Load() (*Config, error) {
	data, err := l.Read()
	if err != nil {
		return nil, err
	}
	return l.Parse(data)
}

// Read returns the text of the file; nothing if there is none.
func (l Loader) Read() ([]byte, error) {
	if l.File == "" {
		return nil, nil
	}
	data, err := readKeyFile(l.File)
	if err != nil {
		return nil, fmt.Errorf("read configuration %s: %w", l.File, underlying(err))
	}
	return data, nil
}

// DataOf is the data directory that a file names, or the default. Mistakes in other keys do not
// matter once it is found. Placeholders are expanded from the environment of this process.
func DataOf(file string) (string, error) {
	l := Loader{File: file, Environ: os.Environ()}
	text, err := l.Read()
	if err != nil {
		return "", err
	}
	b, err := l.fileLayers(text)
	if err != nil {
		return "", err
	}
	if err := b.expansions["data"].err; err != nil {
		return "", Problems{{"data", b.origins["data"], err.Error()}}
	}
	if b.origins["data"].Source == FromDefault {
		err = b.problems.err()
	}
	return b.merged().String("data"), err
}

// underlying drops the operation and the path from a file error, which the caller says better.
func underlying(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err
	}
	return err
}

// fileLayers merges the defaults and the file.
func (l Loader) fileLayers(file []byte) (*layers, error) {
	b := &layers{
		schema: newSchema(), tree: map[string]any{}, env: newEnvironment(l.Environ),
		origins: map[string]Origin{}, expansions: map[string]expansion{}, unknownVariables: map[string]error{},
	}
	b.env.expanded = l.Values
	if err := b.yaml([]byte(DefaultYAML()), Origin{Source: FromDefault}, false); err != nil {
		return nil, err
	}
	at := Origin{Source: FromFile, Name: l.File}
	file, err := textfile.Decode(file)
	if err != nil {
		return nil, Problems{{Origin: at, Text: err.Error()}}
	}
	b.emptyFile = l.File != "" && isEmpty(string(file), isBrokerConf(l.File))
	if b.emptyFile {
		b.notes = append(b.notes, l.File+": the file is empty, so the defaults apply")
	}
	if isBrokerConf(l.File) {
		return b, b.brokerConf(file, at)
	}
	return b, b.yaml(file, at, l.OldNames)
}

// isEmpty reports whether a file is blank, or is YAML without a document.
func isEmpty(text string, brokerConf bool) bool {
	if brokerConf {
		return strings.TrimSpace(text) == ""
	}
	root, syntax := parseYAML(text)
	return root == nil && syntax == nil
}

// emptyFileText is the problem of a file that a failed write may have emptied. The default roles would make an edge its own core.
const emptyFileText = "the file is empty; restore it, or give the roles with --set roles=… or SLUICE_ROLES"

// Parse is Load with a text in the place of the file's.
func (l Loader) Parse(file []byte) (*Config, error) { return l.parseOverlaid(file) }

func (l Loader) parse(file []byte, overlay Overlay) (*Config, error) {
	b, err := l.fileLayers(file)
	if err != nil {
		return nil, err
	}
	if err := b.environ(l.Environ, l.OldNames); err != nil {
		return nil, err
	}
	if err := b.set(l.Set, l.OldNames); err != nil {
		return nil, err
	}
	if source := b.origins["roles"].Source; b.emptyFile && source != FromEnv && source != FromSet {
		return nil, Problems{{Origin: Origin{Source: FromFile, Name: l.File}, Text: emptyFileText}}
	}
	// An edge's store and the core's roll-outs may have an overlay from an earlier release, with old names.
	if err := b.overlay(overlay, true); err != nil {
		return nil, err
	}
	if err := b.set(l.WhatIf, false); err != nil {
		return nil, err
	}
	b.inferKinds()
	b.reportExpansions(l.Outside)
	if err := b.problems.err(); err != nil {
		return nil, err
	}
	c, err := b.config()
	if err != nil {
		return nil, err
	}
	if overlay.StreamsOnly {
		c.Sidecar.cancelRemovals()
	}
	if b.ha != nil {
		c.completeBrokerConf(b.ha)
	}
	if isBrokerConf(l.File) {
		c.serveAnonymous()
	}
	if err := c.applyCluster(l.machine, l.Outside); err != nil {
		return nil, err
	}
	c.registerWithOwnNamesrv()
	c.completeUpstreams(b.expansions, l.Outside)
	c.collectLogins(l.Values)
	c.routeToSoleUpstream()
	c.completeBrokerRoutes()
	c.addCommandDownlink()
	c.warnOfUnusedSections(isBrokerConf(l.File))
	c.warnOfLoopback(isBrokerConf(l.File))
	c.warnOfPlainText()
	c.warnOfReplication()
	c.warnOfController()
	c.warnOfDownlinks()
	c.warnOfTopicMap()
	c.warnOfPlaceholders()
	return c, c.Validate()
}

// layers is a configuration being put together, weakest source first.
type layers struct {
	schema           *node
	env              *environment
	tree             map[string]any
	origins          map[string]Origin
	expansions       map[string]expansion
	unknownVariables map[string]error // by name
	problems         Problems
	omissions        Problems // of a stored overlay
	emptyFile        bool
	notes            []string
	unread           []string
	ha               *haSettings // nil unless the file is a broker.conf
}

// reportExpansions runs after the last source, so that an overridden placeholder needs no variable.
func (b *layers) reportExpansions(outside bool) {
	for _, key := range sortedKeys(b.expansions) {
		switch e, origin := b.expansions[key], b.origins[key]; {
		case b.isJoinToken(key): // see completeEnrollment
		case e.err != nil && e.secretReference && outside:
			b.notes = append(b.notes, Problem{key, origin, "not checked: " + e.err.Error()}.String())
			b.unread = append(b.unread, key)
		case e.err != nil:
			b.problems = append(b.problems, Problem{key, origin, e.err.Error()})
		case e.warning != "":
			b.notes = append(b.notes, Problem{key, origin, e.warning}.String())
		}
	}
	for _, name := range sortedKeys(b.unknownVariables) {
		err := b.unknownVariables[name]
		p := Problem{Origin: Origin{Source: FromEnv, Name: name}, Text: err.Error()}
		switch {
		case b.env.referenced[name]:
		case errors.Is(err, errForeignVariable):
			b.notes = append(b.notes, p.String())
		default:
			b.problems = append(b.problems, p)
		}
	}
}

// load lays a source over the tree. The tree is not kept in a Koanf, which would copy and index it for
// every source; that took a third of a start.
func (b *layers) load(provider koanf.Provider, parser koanf.Parser, s *source) error {
	merge := func(src, _ map[string]any) error { return s.merge(src, b.tree) }
	return koanf.New(".").Load(provider, parser, koanf.WithMergeFunc(merge))
}

// merged returns a reader of the tree, which is valid until the next load.
func (b *layers) merged() *koanf.Koanf {
	k := koanf.New(".")
	_ = k.Load(confmap.Provider(nil, ""), nil, koanf.WithMergeFunc(func(_, dest map[string]any) error { // nothing can fail
		maps.Copy(dest, b.tree)
		return nil
	}))
	return k
}

func (b *layers) yaml(data []byte, at Origin, oldNames bool) error {
	s := b.newSource(at)
	s.oldNames = oldNames
	if err := b.load(rawbytes.Provider(data), s, s); err != nil {
		return err
	}
	b.took(s)
	return nil
}

// took adds what a source noted to what is known. A source that gave a table or a list as a
// whole makes the origins of the former elements meaningless.
func (b *layers) took(s *source) {
	for key := range b.origins {
		if _, again := s.origins[key]; again || slices.ContainsFunc(s.replaced, func(whole string) bool { return below(key, whole) }) {
			delete(b.origins, key)
			delete(b.expansions, key)
		}
	}
	maps.Copy(b.expansions, s.expansions)
	maps.Copy(b.origins, s.origins)
	b.problems = append(b.problems, s.problems...)
}

func (b *layers) environ(environ []string, oldNames bool) error {
	if !slices.ContainsFunc(environ, func(variable string) bool { return strings.HasPrefix(variable, envPrefix) }) {
		return nil
	}
	s := b.newSource(Origin{Source: FromEnv})
	s.oldNames = oldNames
	names := b.variables()
	var given []string
	provider := env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, value string) (string, any) {
			s.at.Name = name
			current := currentVariable(name)
			key, n, err := names.lookup(current, value)
			if err != nil {
				b.unknownVariables[name] = err
			}
			if n == nil {
				return "", nil
			}
			if current != name && !oldNames {
				s.problem(key, 0, "the variable has been renamed; write %s", current)
				return "", nil
			}
			// The provider reads variables in no order that could decide between two.
			if i := slices.IndexFunc(given, func(k string) bool { return k == key || below(k, key) || below(key, k) }); i >= 0 {
				s.problem(key, 0, "contradicts %s, which another variable sets", given[i])
				return "", nil
			}
			given = append(given, key)
			v, ok := s.plain(n, key, value)
			if !ok {
				return "", nil
			}
			return key, v
		},
	})
	if err := b.load(provider, nil, s); err != nil {
		return fmt.Errorf("read the environment: %w", err)
	}
	b.took(s)
	return nil
}

// set applies --set flags one by one, so that a later one wins over an earlier.
func (b *layers) set(flags []string, oldNames bool) error {
	for _, flag := range flags {
		s := b.newSource(Origin{Source: FromSet})
		s.oldNames = oldNames
		flat := map[string]any{}
		key, raw, found := strings.Cut(flag, "=")
		key = s.currentName("", strings.TrimSpace(key), 0)
		if !found || key == "" {
			s.problem("", 0, "%q is not key=value", keyPrefix(flag))
		} else if n := s.find(key); n != nil {
			if v, ok := s.plain(n, key, raw); ok {
				flat[key] = v
			}
		}
		if err := b.load(confmap.Provider(flat, "."), nil, s); err != nil {
			return fmt.Errorf("apply --set %s: %w", flag, err)
		}
		b.took(s)
	}
	return nil
}

// find walks a full key down the schema, and notes a problem when it leads nowhere.
func (s *source) find(key string) *node {
	n, at := s.schema, ""
	for name := range strings.SplitSeq(key, ".") {
		if listName, _, indexed := strings.Cut(name, "["); indexed && n.child(listName) != nil {
			s.problem(key, 0, "--set replaces a list as a whole; write %s=[…]", join(at, listName))
			return nil
		}
		child := n.child(name)
		if child == nil {
			s.problem(key, 0, "%s", unknownKeyText(at, name))
			return nil
		}
		if n.kind == table && !elementName.MatchString(name) {
			s.problem(key, 0, "want a name of letters, digits, - and _")
			return nil
		}
		n, at = child, join(at, name)
	}
	return n
}

// config turns the finished tree into a Config.
func (b *layers) config() (*Config, error) {
	b.schema.fillDefaults(b.tree, "", "", b.origins)
	c := &Config{origins: b.origins, notes: b.notes, omissions: b.omissions, unread: b.unread, files: map[string]keyFile{}, written: map[string]string{}, tokenErrors: map[string]error{}}
	if err := b.merged().Unmarshal("", c); err != nil {
		return nil, fmt.Errorf("assemble the configuration: %w", err)
	}
	for key, e := range b.expansions {
		if e.file.path != "" {
			c.files[key] = e.file
		}
		c.written[key] = e.written
	}
	return c, nil
}
