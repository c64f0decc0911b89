package configs

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var groupedDigits = regexp.MustCompile(`^[+-]?\d+(_\d+)+$`)

// parse converts a string to the type of the key.
func (n *node) parse(raw string) (any, error) {
	word := strings.TrimSpace(raw)
	if groupedDigits.MatchString(word) {
		word = strings.ReplaceAll(word, "_", "")
	}
	switch n.kind {
	case boolean:
		switch strings.ToLower(word) {
		case "true", "yes", "y", "on", "1":
			return true, nil
		case "false", "no", "n", "off", "0":
			return false, nil
		}
		return nil, fmt.Errorf("%q is neither true nor false", raw)
	case integer:
		v, err := strconv.ParseInt(word, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%q is not a whole number; write digits only", raw)
		}
		return v, nil
	case size:
		return ParseSize(word)
	case duration:
		return ParseDuration(word)
	case texts:
		return n.split(raw), nil
	}
	if n.oneof == nil || raw == "" && !n.hasDef {
		return raw, nil
	}
	if choice, ok := n.choice(word); ok {
		return choice, nil
	}
	return nil, fmt.Errorf("%q is not one of %s%s", raw, strings.Join(n.choices(), ", "), n.valueHint(word))
}

// split returns the items of a list that is written as one string. Semicolons separate names and
// addresses, as in RocketMQ, but may be part of a path or of free text.
func (n *node) split(raw string) []string {
	items := []string{}
	for item := range strings.FieldsFuncSeq(raw, func(r rune) bool { return r == ',' || n.format == "" && (r == ';' || r == '\n') }) {
		if item, _ = n.choice(strings.TrimSpace(item)); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// choice returns the standard spelling of an allowed value. It returns any other word unchanged.
func (n *node) choice(word string) (standard string, allowed bool) {
	for _, spellings := range n.oneof {
		for _, spelling := range spellings {
			if strings.EqualFold(strings.ReplaceAll(word, "_", "-"), strings.ReplaceAll(spelling, "_", "-")) {
				return spellings[0], true
			}
		}
	}
	return word, false
}

// choices returns the allowed values without their synonyms.
func (n *node) choices() []string {
	var values []string
	for _, spellings := range n.oneof {
		values = append(values, spellings[0])
	}
	return values
}
