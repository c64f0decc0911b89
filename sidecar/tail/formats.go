package tail

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"
)

// A stream is a sequence of lines that are joined independently of the others in the file.
type stream int

const (
	unwrapped stream = iota // text files, and lines that are not in their file's format
	stdout
	stderr
	streamCount
)

var streamNames = [streamCount]string{stdout: "stdout", stderr: "stderr"}

func (s stream) String() string { return streamNames[s] }

// A fragment is the text of one line of a file.
type fragment struct {
	text    []byte
	stream  stream
	time    string // as the container runtime wrote it
	partial bool   // the stream's next fragment continues the line
}

// parse unwraps a line. A malformed line is returned as it is.
func (f Format) parse(line []byte) fragment {
	var parsed fragment
	switch f {
	case CRI:
		parsed = parseCRI(line)
	case Docker:
		parsed = parseDocker(line)
	}
	if parsed.stream == unwrapped || !isTimestamp(parsed.time) {
		return fragment{text: line}
	}
	return parsed
}

// parseCRI parses "TIME STREAM TAGS TEXT". The first of the colon-separated tags is P (partial) or F (full).
func parseCRI(line []byte) fragment {
	at, rest, _ := bytes.Cut(line, []byte(" "))
	name, rest, _ := bytes.Cut(rest, []byte(" "))
	tags, text, _ := bytes.Cut(rest, []byte(" "))
	tag, _, _ := bytes.Cut(tags, []byte(":"))
	if string(tag) != "P" && string(tag) != "F" {
		return fragment{}
	}
	return fragment{text, streamNamed(string(name)), string(at), string(tag) == "P"}
}

// parseDocker parses a line of the json-file driver. A text without a line feed is partial.
func parseDocker(line []byte) fragment {
	var entry struct {
		Log          *string
		Stream, Time string
	}
	if json.Unmarshal(line, &entry) != nil || entry.Log == nil {
		return fragment{}
	}
	text, whole := bytes.CutSuffix([]byte(*entry.Log), []byte("\n"))
	if whole {
		text = bytes.TrimSuffix(text, []byte("\r"))
	}
	return fragment{text, streamNamed(entry.Stream), entry.Time, !whole}
}

// streamNamed returns unwrapped for an unknown name.
func streamNamed(name string) stream {
	return max(stream(slices.Index(streamNames[:], name)), unwrapped)
}

func isTimestamp(text string) bool {
	if len(text) > len(time.RFC3339Nano)+8 {
		return false
	}
	_, err := time.Parse(time.RFC3339Nano, text)
	return err == nil
}
