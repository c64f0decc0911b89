//go:build interop

package destinations

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// secret is the password or key that the destinations require.
const secret = "correct-horse"

// pages are the pages of the manual that have the recipes.
var pages = []string{
	"docs/logs-and-metrics.md", "docs/site.md", "docs/bridge.md", "docs/upstreams/http-recipes.md", "docs/upstreams/postgresql.md",
}

// A recipe is the text of the pages with one test's addresses and paths.
type recipe struct {
	t     *testing.T
	text  string
	dir   string // replaces the guide's directories
	input string // address of the sidecar's HTTP input
}

// newRecipe reads the pages. replacements are pairs of an address or path in them and the test's own.
func newRecipe(t *testing.T, replacements ...string) *recipe {
	t.Helper()
	r := &recipe{t: t, dir: t.TempDir(), input: harness.FreeAddr(t)}
	replacements = append(replacements, "9801", port(r.input), "/etc/sluice", r.dir, "/var/lib/mosquitto", r.dir,
		"password_file: central.secret", "password_file: "+filepath.Join(r.dir, "central.secret"))
	for _, page := range pages {
		r.text += strings.NewReplacer(replacements...).Replace(readFile(t, "../../"+page))
	}
	r.write("central.secret", secret)
	return r
}

// block returns the code block that begins with a comment that has the file's name.
func (r *recipe) block(name string) string {
	r.t.Helper()
	return r.find("(?s)```\\w+\n# " + regexp.QuoteMeta(name) + "\n(.*?)```")
}

// inline returns the code within a sentence that begins with prefix.
func (r *recipe) inline(prefix string) string {
	r.t.Helper()
	return r.find("`(" + regexp.QuoteMeta(prefix) + "[^`]*)`")
}

func (r *recipe) find(pattern string) string {
	r.t.Helper()
	found := regexp.MustCompile(pattern).FindAllStringSubmatch(r.text, -1)
	if len(found) != 1 {
		r.t.Fatalf("the guide has %d matches of %q, want 1", len(found), pattern)
	}
	text := found[0][1]
	if strings.Contains(text, "example.com") {
		r.t.Fatalf("the test does not replace an address in:\n%s", text)
	}
	return text
}

// write saves a file in the test's directory, and returns its path.
func (r *recipe) write(name, text string) string {
	r.t.Helper()
	path := filepath.Join(r.dir, name)
	fixture.WriteFile(r.t, path, text)
	return path
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	fixture.Must(t, err)
	return string(text)
}

func port(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
