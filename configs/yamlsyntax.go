package configs

import (
	"errors"
	"io"
	"regexp"
	"slices"
	"sort"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	wantYAML        = `want YAML, with "key: value" lines and a space after each colon; a RocketMQ broker.conf needs a file name that ends in .conf or .properties`
	invisibleSpaces = "\u00a0\u200b\u202f\u3000"
	wantPlainSpaces = "the line contains a non-breaking or invisible space; replace it with ordinary spaces"

	// invalidByte replaces bytes that are not UTF-8, which are harmless in comments. Like the masks
	// below it is a Unicode noncharacter, reserved for a program's internal use.
	invalidByte = "\ufdd0"
)

// YAML does not allow an unquoted ${NAME} or {edge} inside { } or [ ], so its punctuation is masked for the parser.
var (
	innermostPlaceholder = regexp.MustCompile(`\$\{[^{}\n"']*\}|\{edge\}`)
	maskPunctuation      = strings.NewReplacer("{", "\ufdd1", "}", "\ufdd2", "[", "\ufdd3", "]", "\ufdd4", ",", "\ufdd5", "?", "\ufdd6")
	unmaskPunctuation    = strings.NewReplacer("\ufdd1", "{", "\ufdd2", "}", "\ufdd3", "[", "\ufdd4", "]", "\ufdd5", ",", "\ufdd6", "?")
	tabsBeforeNothing    = regexp.MustCompile(`(?m)^ *\t[ \t]*(#|$)`)
)

// A syntaxError explains why a file cannot be parsed. It never quotes the file, which holds secrets.
type syntaxError struct {
	line  int // from 1; 0 if unknown
	cause string
}

// parseYAML returns the root of the only non-empty document, or nil if there is none.
func parseYAML(content string) (*yaml.Node, *syntaxError) {
	content = strings.ToValidUTF8(content, invalidByte)
	roots, err := yamlDocuments(content)
	if err != nil { // valid YAML is never rewritten
		for range maxNesting {
			content = innermostPlaceholder.ReplaceAllStringFunc(content, maskPunctuation.Replace)
		}
		content = tabsBeforeNothing.ReplaceAllString(content, "$1")
		roots, err = yamlDocuments(content)
	}
	switch {
	case err != nil:
		return nil, explainYAML(content, err)
	case len(roots) == 0:
		return nil, nil
	case len(roots) > 1:
		return nil, &syntaxError{roots[1].Line, "a second YAML document starts here; remove the --- above it"}
	}
	return roots[0], restoreValues(roots[0])
}

// yamlDocuments returns the roots of the first two non-empty documents.
func yamlDocuments(content string) (roots []*yaml.Node, err error) {
	for decoder := yaml.NewDecoder(strings.NewReader(content)); len(roots) < 2; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if root := resolve(document.Content[0]); !isNull(root) {
			roots = append(roots, root)
		}
	}
	return roots, nil
}

// isEdgePlaceholder reports whether y is an unquoted {edge}, which YAML reads as a mapping.
func isEdgePlaceholder(y *yaml.Node) bool {
	return y.Kind == yaml.MappingNode && y.Style == yaml.FlowStyle && len(y.Content) == 2 && y.Content[0].Value == "edge" && isNull(y.Content[1])
}

// restoreValues removes the masks, and rejects values that the parser has not kept as written.
func restoreValues(y *yaml.Node) *syntaxError {
	switch {
	case strings.Contains(y.Value, invalidByte):
		return &syntaxError{y.Line, "the line is not valid UTF-8; save the file as UTF-8"}
	case y.Style&yaml.TaggedStyle != 0 && !standardTag.MatchString(y.Tag):
		return &syntaxError{y.Line, "YAML tags are not supported; put a value that starts with ! in quotes"}
	}
	y.Value = unmaskPunctuation.Replace(y.Value)
	for _, child := range y.Content {
		if err := restoreValues(child); err != nil {
			return err
		}
	}
	return nil
}

var (
	standardTag    = regexp.MustCompile(`^!!(str|int|float|bool|null|seq|map|merge|timestamp)$`)
	invisibleAtKey = regexp.MustCompile(`^[ -]*([\w.-]+:?)?[` + invisibleSpaces + `]`)
	libraryError   = regexp.MustCompile(`^yaml: (line \d+: )?`)
)

// yamlHints explain a syntax error. The first hint applies whose message is part of the library's
// message and whose pattern matches the faulty line.
var yamlHints = []struct{ message, pattern, cause string }{
	{"expected ',' or", `^\s*"`, "a comma or a closing bracket is missing"}, // JSON may be indented with tabs
	{"", `^[ -]*\t`, "the line is indented with a tab; YAML needs spaces"},
	{"", "[" + invisibleSpaces + "]", wantPlainSpaces},
	{"", `^\s*([\w.]+\s*=|\[[\w.]+\]\s*$|<[\w?])`, wantYAML},
	{"", `^\s*(//|;)`, "a YAML comment starts with #"},
	{"", `: \*{8}`, "the value is a masked secret; replace it with the secret or a placeholder"},
	{"unknown anchor", "", "* refers to an anchor that is not defined above; put a value that starts with * in quotes"},
	{"alphabetic or numeric", "", `put a value that starts with * or & in quotes, as in "*"`},
	{"cannot start any token", "", "put a value that starts with @, % or ` in quotes"},
	{"escape", "", "a backslash starts an escape inside double quotes; use single quotes"},
	{"hexdecimal", "", "a backslash starts an escape inside double quotes; use single quotes"},
	{"end of stream", "", "a quote is not closed"},
	{"control characters", "", "the line contains a control character; remove it"},
	{"", `\[[0-9a-fA-F:]+\]:\d`, `put an IPv6 address in quotes, as in "[::1]:9876"`},
	{"", `: +\{[\w.|]+\}`, "put a value that starts with { in quotes"},
	{"expected ',' or", "", "a comma or a closing bracket is missing; inside [ ] and { }, put values that contain , ? # or brackets in quotes"},
	{"expected node content", "", "a value or a closing bracket is missing; put a value that starts with # in quotes"},
	{"mapping values", "", `unexpected colon; check the indentation and that the line above has ": " after its key, or put a value that contains ": " in quotes`},
	{"expected ':'", "", `write "key: value", with a colon and a space`},
	{"expected key", "", "the indentation differs from that of the keys above, or text follows a closing quote or bracket"},
	{"expected '-'", "", "the indentation differs from that of the list entries above"},
	{"comment or line break", "", "put a value that starts with > or | in quotes"},
}

// explainYAML finds the faulty line and its likely cause. The library often reports the start of the
// enclosing block, so this searches for the shortest run of lines that fails in the same way.
func explainYAML(content string, err error) *syntaxError {
	lines := strings.SplitAfter(content, "\n")
	faulty := sort.Search(len(lines)-1, func(i int) bool {
		_, partial := yamlDocuments(strings.Join(lines[:i+1], ""))
		return partial != nil && partial.Error() == err.Error()
	})
	// An invisible space turns a key into text, and the parser fails only at a later line.
	if i := slices.IndexFunc(lines[:faulty], invisibleAtKey.MatchString); i >= 0 {
		return &syntaxError{i + 1, wantPlainSpaces}
	}
	message := libraryError.ReplaceAllString(err.Error(), "")
	for _, hint := range yamlHints {
		if strings.Contains(message, hint.message) && regexp.MustCompile(hint.pattern).MatchString(lines[faulty]) {
			return &syntaxError{faulty + 1, hint.cause}
		}
	}
	return &syntaxError{faulty + 1, "invalid YAML: " + message}
}
