package httpapi

import (
	"bufio"
	"bytes"
	"html"
	"net/http"
	"regexp"
	"strings"
)

// sniffedBytes is the start of a body that shows its type.
const sniffedBytes = 512

var (
	pageStart = regexp.MustCompile(`(?i)^\s*<(!doctype )?html`)
	pageTag   = regexp.MustCompile(`(?i)<(!doctype|html|head|title|meta|script|body|form)\b`)
	// markup matches what a browser does not show, also if the page is cut off in it.
	markup = regexp.MustCompile(`(?is)<!--.*?(-->|$)|<script\b.*?(</script>|$)|<style\b.*?(</style>|$)|<[a-z/!?][^>]*(>|$)`)
)

// IsHTML reports whether a body is declared as HTML. Many frameworks declare any text so.
func IsHTML(h http.Header) bool { return strings.Contains(contentType(h), "html") }

func mayBePage(h http.Header, body *bufio.Reader) bool {
	start, _ := body.Peek(sniffedBytes) // the next read repeats an error
	return pageStart.Match(start) || IsHTML(h) && !bytes.HasPrefix(bytes.TrimSpace(start), []byte("{"))
}

func isPage(body []byte) bool { return pageTag.Match(body) }

// Text returns a response's body, or the title and the text if it is a web page.
func Text(h http.Header, body []byte) string {
	if !IsHTML(h) && !pageStart.Match(body) {
		return string(body)
	}
	return html.UnescapeString(string(markup.ReplaceAll(body, []byte(" "))))
}
