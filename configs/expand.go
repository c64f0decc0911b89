package configs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/sockets"
)

const (
	maxNesting = 8 // of placeholders in the defaults of placeholders
	escapeHint = "write $${ for a literal ${"
)

var (
	// variablePlaceholder matches the inside of ${…}: a name, an optional operator and its argument.
	variablePlaceholder = regexp.MustCompile(`(?s)^(?:env:)?([A-Za-z_]\w*)(?:(:[-?])(.*))?$`)
	// secretReference matches a whole value that says where a secret is kept.
	secretReference = regexp.MustCompile(`^\$\{(?:(file|credential):(.+)|env:([^:{}]+))\}$`)
	// templateField matches the fields of lane templates, where "${body}" is a dollar sign and the body.
	templateField = regexp.MustCompile(`^(topic|edge|host|queue|offset|time|id|key|tag|body|property\..+)(\|json)?$`)
	// unbracedVariable matches the variable syntax of shells, Kubernetes and Windows.
	unbracedVariable = regexp.MustCompile(`\$\(?([A-Za-z]\w+)|%(\w+)%`)
)

// An environment expands placeholders. It works on single, already parsed values and never expands
// its own output, so a variable can neither add keys nor refer to other variables or files.
type environment struct {
	overlay    bool // the source is an Overlay
	values     map[string]string
	referenced map[string]bool
	expanded   *redact.Values // may be nil
}

func newEnvironment(environ []string) *environment {
	e := &environment{values: map[string]string{}, referenced: map[string]bool{}}
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		e.values[name] = value
	}
	return e
}

// An expansion records what expanding a value found, apart from the result.
type expansion struct {
	file            keyFile // the file whose content belongs to the value
	written         string  // the value as it is shown with its placeholders; empty if it has none
	secretReference bool
	warning         string
	err             error
}

// expandValue expands placeholders, secret references and ~ as the declaration of the key asks.
func (e *environment) expandValue(n *node, raw string) (value string, result expansion) {
	if ref := secretReference.FindStringSubmatch(raw); n.secret && ref != nil {
		result.secretReference = true
		value, result.file, result.err = e.readSecret(ref[1], ref[2]+ref[3])
		result.warning = paddingWarning(value)
		return value, result
	}
	value, result.err = e.substitute(n, raw, 0)
	result.warning = e.literalWarning(raw)
	if n.format == formatPath && result.err == nil {
		value, result.err = e.expandPaths(n, value)
	}
	// Such a directory may be a store of 0.0.589, which did not expand paths. The expanded path would lack its messages.
	if n.format == formatPath && value != raw && isDirectory(raw) {
		return raw, expansion{err: fmt.Errorf("a directory is literally named %q, but ~ and ${…} are expanded; stop Sluice, and move that directory to the expanded path", raw)}
	}
	if n.file && value != "" {
		result.file = lookAt(value)
		if strings.HasSuffix(n.name, "_file") {
			secret, _ := ReadSecret(value) // the part that needs the secret reports errors
			result.warning = cmp.Or(result.warning, paddingWarning(secret))
		}
	}
	return value, result
}

// paddingWarning reports white space around a secret. Trimming it could change a working password.
func paddingWarning(secret string) string {
	if secret == strings.TrimSpace(secret) {
		return ""
	}
	return paddedSecret
}

const paddedSecret = "the secret starts or ends with white space, which counts as part of it; remove it unless it is intended"

// PaddedSecrets returns those Notes that are about white space around a secret.
func (c *Config) PaddedSecrets() []string {
	return slices.DeleteFunc(slices.Clone(c.notes), func(note string) bool { return !strings.HasSuffix(note, paddedSecret) })
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// literalWarning describes syntax that is kept as text although it was probably not meant as text.
func (e *environment) literalWarning(raw string) string {
	for _, m := range unbracedVariable.FindAllStringSubmatch(raw, 16) {
		if e.values[m[1]+m[2]] != "" {
			return "the value names an environment variable but is used literally; only the form ${NAME} is expanded"
		}
	}
	if strings.IndexAny(raw, "“”„‘’") == 0 {
		return "typographic quotes are part of the value; replace them with straight quotes"
	}
	return ""
}

// substitute replaces the variable placeholders in a value of the key n.
func (e *environment) substitute(n *node, raw string, depth int) (string, error) {
	var out strings.Builder
	for rest := raw; ; {
		if depth > maxNesting || out.Len() > maxValueBytes {
			return "", errors.New("placeholders are nested too deeply or expand to too much text")
		}
		before, after, found := strings.Cut(rest, "${")
		if !found {
			return out.String() + rest, nil
		}
		out.WriteString(before)
		if strings.HasSuffix(before, "$") {
			out.WriteByte('{')
			rest = after
			continue
		}
		end := closingBrace(after)
		if end < 0 {
			if n.secret && !strings.HasPrefix(raw, "${") && !strings.Contains(after, "${") { // occurs in generated passwords
				return out.String() + "${" + after, nil
			}
			return "", errors.New("a placeholder has no closing }; " + escapeHint)
		}
		value, err := e.placeholder(n, after[:end], depth)
		if err != nil {
			return "", err
		}
		out.WriteString(value)
		rest = after[end+1:]
	}
}

// closingBrace returns the index of the first unmatched }, or -1.
func closingBrace(s string) int {
	depth := 0
	for i := range len(s) {
		switch s[i] {
		case '{':
			depth++
		case '}':
			if depth--; depth < 0 {
				return i
			}
		}
	}
	return -1
}

// placeholder returns the value of ${inside}. Its errors quote only variable names, because other
// text may be part of a password.
func (e *environment) placeholder(n *node, inside string, depth int) (string, error) {
	m := variablePlaceholder.FindStringSubmatch(inside)
	switch {
	case n.format == formatTemplate && templateField.MatchString(inside):
		return "${" + inside + "}", nil
	case e.overlay:
		return "", errors.New("an overlay cannot expand a variable or a file; for the edge's id write {edge}, or " + escapeHint)
	case n.format == formatPath && inside == "user.home": // as in Apache's documentation
		return e.expandHome("~")
	case m == nil && (strings.HasPrefix(inside, "file:") || strings.HasPrefix(inside, "credential:")):
		return "", errors.New("${file:…} and ${credential:…} must be the whole value of a password, token or secret key")
	case m == nil:
		return "", errors.New("unknown form of placeholder; use ${NAME}, ${env:NAME} or ${NAME:-default}, or " + escapeHint)
	}
	name, operator, argument := m[1], m[2], m[3]
	e.referenced[name] = true
	value, set := e.values[name]
	e.expanded.Add(value, "${"+name+"}")
	switch {
	case operator == ":-":
		fallback, err := e.substitute(n, argument, depth+1) // marks its variables as referenced even if unused
		if value == "" {
			return fallback, err
		}
	case !set && name == "edge":
		return "", errors.New("the variable edge is not set; for the edge's id in a downlink, write {edge} without the $")
	case !set:
		return "", fmt.Errorf("the variable %s is not set; set it, give a default as in ${%[1]s:-value}, or %s", name, escapeHint)
	case value == "" && (n.secret || operator == ":?"):
		return "", fmt.Errorf("the variable %s is empty; give it a value", name)
	}
	return value, nil
}

// escapePlaceholders returns the text that expands to s.
func escapePlaceholders(s string) string { return strings.ReplaceAll(s, "${", "$${") }

// readSecret reads a secret from a "file", from a systemd "credential", or else from a variable.
func (e *environment) readSecret(from, name string) (secret string, file keyFile, err error) {
	if name, err = e.substitute(&node{}, name, 0); err != nil {
		return "", file, err
	}
	switch from {
	case "file":
		if name, err = e.expandHome(name); err != nil {
			return "", file, err
		}
	case "credential":
		dir := e.values["CREDENTIALS_DIRECTORY"]
		if dir == "" || !filepath.IsLocal(name) {
			return "", file, fmt.Errorf("systemd has passed no credential %s; see LoadCredential=", name)
		}
		name = filepath.Join(dir, name)
	default:
		if e.referenced[name] = true; e.values[name] == "" {
			err = fmt.Errorf("the variable %s is not set or is empty; give it a value", name)
		}
		return e.values[name], file, err
	}
	file = lookAt(name) // before the read, so that a change in between is detected
	secret, err = ReadSecret(name)
	return secret, file, err
}

// expandPaths expands ~ in a path, in a unix: address, or in each path of a comma-separated list.
func (e *environment) expandPaths(n *node, value string) (string, error) {
	paths := []string{value}
	if n.kind == texts {
		paths = strings.Split(value, ",")
	}
	for i, written := range paths {
		path := strings.TrimPrefix(strings.TrimLeft(written, " "), sockets.UnixPrefix)
		expanded, err := e.expandHome(path)
		if err != nil {
			return "", err
		}
		paths[i] = strings.TrimSuffix(written, path) + expanded
	}
	return strings.Join(paths, ","), nil
}

// expandHome replaces a leading ~ or ~user with the home directory.
func (e *environment) expandHome(path string) (string, error) {
	first, rest, _ := strings.Cut(path, "/")
	name, found := strings.CutPrefix(first, "~")
	if !found {
		return path, nil
	}
	if home := e.values["HOME"]; name == "" && home != "" {
		return filepath.Join(home, rest), nil
	}
	account, err := user.Current()
	if name != "" {
		account, err = user.Lookup(name)
	}
	if err != nil || account.HomeDir == "" {
		return "", fmt.Errorf("cannot find the home directory of %s; write the full path instead of %s", cmp.Or(name, "this user"), first)
	}
	return filepath.Join(account.HomeDir, rest), nil
}
