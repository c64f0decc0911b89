package configs

import (
	"strings"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// respell returns the current form of a name, which may be dotted, of a key in a section.
func respell(section, name string) string {
	return strings.TrimPrefix(keynames.Current(join(section, name)), join(keynames.Current(section), ""))
}

// currentName is respell, and notes a problem if the source must not use an old name. Reading continues below
// the current name, so that one check reports all mistakes.
func (s *source) currentName(section, written string, line int) string {
	name := respell(section, written)
	if name != written && !s.oldNames {
		s.problem(join(section, keyPrefix(name)), line, "the key %s has been renamed; write %s", keyPrefix(written), keyPrefix(name))
	}
	return name
}

// currentVariable is keynames.Current for the name of a variable.
func currentVariable(name string) string {
	for _, r := range keynames.Renames {
		if original := variableName(r.Original); strings.HasPrefix(name+"_", original+"_") {
			name = variableName(r.Current) + name[len(original):]
		}
	}
	return name
}
