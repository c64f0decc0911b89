package tail

import (
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A Format says how the lines of a file are wrapped.
type Format string

// The formats of files. The zero value means Text.
const (
	Text   Format = "text"
	CRI    Format = "cri"    // written by containerd and CRI-O
	Docker Format = "docker" // written by Docker's json-file driver
)

// A Source names files, and the topic of their lines.
type Source struct {
	Paths   []string // absolute patterns of filepath.Match
	Topic   string
	FromEnd bool // skip the existing content when a pattern is used for the first time
	Format  Format

	// MultilineStart matches the first line of a message; the lines after it are joined to it.
	// If it is nil, each line is a message.
	MultilineStart   *regexp.Regexp
	MultilineTimeout time.Duration // how long a message waits for another line; default 2 s
}

// Check returns an error if the source is invalid.
func (s Source) Check() error {
	for _, pattern := range s.Paths {
		if _, err := path.Match(pattern, ""); err != nil || !filepath.IsAbs(pattern) || filepath.Clean(pattern) != pattern || strings.Contains(pattern, "**") {
			return fmt.Errorf("%q: want a plain absolute path, in which *, ? and [a-z] stand for parts of one name", pattern)
		}
	}
	if s.Format != "" && s.Format != Text && !s.Format.wrapped() {
		return fmt.Errorf("format %q: want text, cri or docker", s.Format)
	}
	return message.ValidateTopic(s.Topic)
}

func (f Format) wrapped() bool { return f == CRI || f == Docker }

type sources []Source

// match returns the first source that names a path, or nil, and the pattern that does.
func (all sources) match(path string) (*Source, string) {
	for i, s := range all {
		for _, pattern := range s.Paths {
			if ok, _ := filepath.Match(pattern, path); ok {
				return &all[i], pattern
			}
		}
	}
	return nil, ""
}

func (all sources) patterns() (patterns []string) {
	for _, s := range all {
		patterns = append(patterns, s.Paths...)
	}
	return patterns
}
