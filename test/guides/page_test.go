package guides

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A step is some commands for bash, with the output that the page shows for them.
type step struct{ commands, output string }

// A block is a fenced block of a page. Its mark is the text of an HTML comment on the line before it.
type block struct{ mark, language, text string }

var (
	fencedBlock = regexp.MustCompile("(?ms)^(?:<!-- ([^\n]*) -->\n)?```(\\w*)\n(.*?)^```$")
	// strayBlock matches, outside the fenced blocks, code that is indented or fenced in another way.
	strayBlock = regexp.MustCompile("```|~~~|\n\n(    |\t)")
	notRun     = regexp.MustCompile(`^not run: \S`)
	fileName   = regexp.MustCompile(`\A# ([\w-]+\.\w+)\n`)
	// listings are the languages of blocks that have no commands.
	listings = []string{"diagram", "go", "ini", "nginx", "properties", "python", "sql", "yaml", "yml"}
)

// parseSteps returns the steps of a page. It fails for a block that may have commands, but would be left out without a reason.
func parseSteps(page string) (steps []step, err error) {
	if strayBlock.MatchString(fencedBlock.ReplaceAllString(page, "")) {
		return nil, errors.New("a code block is indented, or its fence is not three backticks and a language")
	}
	var blocks []block
	for _, found := range fencedBlock.FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, block{found[1], found[2], found[3]})
	}
	for i := 0; i < len(blocks); i++ {
		b, output := blocks[i], ""
		if b.language == "sh" && i+1 < len(blocks) && blocks[i+1].language == "text" {
			i++
			output = blocks[i].text
		}
		more, err := b.steps(output)
		if err != nil {
			return nil, err
		}
		steps = append(steps, more...)
	}
	return steps, nil
}

// steps returns what a reader does with the block.
func (b block) steps(output string) ([]step, error) {
	switch {
	case notRun.MatchString(b.mark):
		return nil, nil
	case slices.Contains(listings, b.language):
		if name := fileName.FindStringSubmatch(b.text); name != nil {
			return []step{{commands: fmt.Sprintf("cat >%s <<'END'\n%sEND", name[1], b.text)}}, nil
		}
		return nil, nil
	case b.language != "sh":
		return nil, fmt.Errorf("this %q block is neither run, nor an output, nor marked with <!-- not run: REASON -->:\n%s", b.language, b.text)
	case b.mark == "":
		return []step{{b.text, output}}, nil
	case b.mark == "fails":
		return []step{{"if {\n" + b.text + "} 2>&1; then false; fi", output}}, nil
	case b.mark == "keeps running":
		return []step{{"{\n" + b.text + "} >terminal.log 2>&1 &", output}, {"sluice status --check\n", "..."}}, nil
	}
	return nil, fmt.Errorf("unknown mark %q before:\n%s", b.mark, b.text)
}

// readGuides returns the steps of the README, the fleet procedures and each guide that has any, by the name of the file.
func readGuides(t *testing.T) map[string][]step {
	t.Helper()
	paths, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(paths) == 0 {
		t.Fatalf("cannot list the guides: %v", err)
	}
	guides := map[string][]step{}
	for _, path := range append(paths, "../../README.md", "../../docs/reference/fleet.md") {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		steps, err := parseSteps(string(page))
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
		if len(steps) > 0 {
			guides[strings.ReplaceAll(strings.TrimPrefix(path, "../../"), "/", "-")] = steps
		}
	}
	return guides
}

func TestEveryCommandBlockIsRunOrHasAReason(t *testing.T) {
	if len(readGuides(t)) == 0 {
		t.Error("no guide has commands")
	}
}

func TestBlocksBecomeSteps(t *testing.T) {
	got, err := parseSteps("```yaml\n# a.yaml\nb: c\n```\n```yaml\nd: e\n```\n```sh\nls\n```\nIt prints:\n```text\na.yaml\n```\n" +
		"<!-- not run: needs Docker -->\n```sh\ndocker ps\n```\n```text\nnone\n```\n")
	want := []step{{"cat >a.yaml <<'END'\n# a.yaml\nb: c\nEND", ""}, {"ls\n", "a.yaml\n"}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestBlocksThatWouldNotRunAreRejected(t *testing.T) {
	for _, page := range []string{
		"```console\n$ ls\n```\n",
		"```\nls\n```\n",
		"```text\nls\n```\n",
		"<!-- not run: -->\n```sh\nls\n```\n",
		"1. Run:\n   ```sh\n   ls\n   ```\n",
		"Run:\n\n    ls\n",
	} {
		if _, err := parseSteps(page); err == nil {
			t.Errorf("accepted:\n%s", page)
		}
	}
}
