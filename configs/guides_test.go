package configs

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// TestYAMLOfTheGuidesIsValid loads each YAML block of the guides and the reference as a configuration file.
func TestYAMLOfTheGuidesIsValid(t *testing.T) {
	fixture.Slow(t)
	guides, err := filepath.Glob("../docs/*.md")
	must(t, err)
	reference, err := filepath.Glob("../docs/*/*.md")
	must(t, err)
	guides = append(guides, reference...)
	yamlBlock, blocks := regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$"), 0
	for _, guide := range guides {
		text, err := os.ReadFile(guide)
		must(t, err)
		for _, block := range yamlBlock.FindAllSubmatch(text, -1) {
			blocks++
			l, own := Loader{File: "sluice.yaml", Outside: true, Environ: []string{"PWD=/home/reader"}}, block[1]
			if filepath.Base(guide) == "manage.md" { // its files are overlays
				l.Overlay, own = Overlay{Name: "overlay", Text: string(own)}, []byte("sidecar: {remote: manage}")
			}
			if _, err := l.Parse(own); err != nil {
				t.Errorf("%s: %v\n%s", guide, err, block[1])
			}
		}
	}
	if blocks == 0 {
		t.Error("no guide has a YAML block")
	}
}
