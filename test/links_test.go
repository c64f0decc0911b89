package test

import (
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	fencedCode = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode = regexp.MustCompile("`[^`]*`")
	// linkTarget matches inline links and images, and the definitions of reference links.
	linkTarget  = regexp.MustCompile(`(?m)\]\(([^)\s]+)[^)]*\)|^\[[^\]]+\]: +(\S+)`)
	headingText = regexp.MustCompile(`(?m)^#{1,6} +(.*\S)`)
	// notInAnchor matches what GitHub removes from a heading: link targets and most punctuation.
	notInAnchor = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
)

// ignoredDirectories hold build output and other projects' files.
var ignoredDirectories = []string{".git", "bin", "dist", "node_modules", "target"}

// headingAnchors returns the anchors that GitHub generates for a page. A repeated heading gets -1, -2 and so on.
func headingAnchors(page string) []string {
	var anchors []string
	seen := map[string]int{}
	for _, heading := range headingText.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1) {
		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading[1]), ""), " ", "-")
		if seen[anchor]++; seen[anchor] > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, seen[anchor]-1)
		}
		anchors = append(anchors, anchor)
	}
	return anchors
}

// linkTargets returns the targets of a page's links, except those in code.
func linkTargets(page string) []string {
	var targets []string
	prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(page, ""), "code")
	for _, link := range linkTarget.FindAllStringSubmatch(prose, -1) {
		targets = append(targets, link[1]+link[2])
	}
	return targets
}

// markdownPages returns the text of all Markdown files by path.
func markdownPages(t *testing.T, root fs.FS) map[string]string {
	t.Helper()
	return readFiles(t, root, func(base string) bool { return path.Ext(base) == ".md" })
}

// readFiles returns the text of all files whose base name is wanted, by path.
func readFiles(t *testing.T, root fs.FS, wanted func(base string) bool) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(ignoredDirectories, entry.Name()):
			return fs.SkipDir
		case !entry.IsDir() && wanted(entry.Name()):
			text, err := fs.ReadFile(root, name)
			files[name] = string(text)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// brokenLinks returns "PAGE: TARGET", sorted, for each relative link whose file or heading does not exist.
func brokenLinks(t *testing.T, root fs.FS) []string {
	t.Helper()
	pages, anchors := markdownPages(t, root), map[string][]string{}
	for name, page := range pages {
		anchors[name] = headingAnchors(page)
	}
	resolves := func(from, target string) bool {
		link, err := url.Parse(target)
		if err != nil || link.IsAbs() {
			return err == nil
		}
		file := from
		if link.Path != "" {
			file = path.Join(path.Dir(from), link.Path)
		}
		if link.Fragment != "" && path.Ext(file) == ".md" {
			return slices.Contains(anchors[file], link.Fragment)
		}
		_, err = fs.Stat(root, file)
		return err == nil
	}
	var broken []string
	for name, page := range pages {
		for _, target := range linkTargets(page) {
			if !resolves(name, target) {
				broken = append(broken, name+": "+target)
			}
		}
	}
	slices.Sort(broken)
	return broken
}

func TestMarkdownLinksResolve(t *testing.T) {
	for _, link := range brokenLinks(t, os.DirFS("..")) {
		t.Errorf("broken link in %s", link)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	root := fstest.MapFS{
		"logo.png": {},
		"docs/A.md": {Data: []byte("# Top\n## `sidecar.store` (old_name)\n## Top\n```sh\n# comment\n[code](x.md)\n```\n" +
			"[a](#top-1) [`b`](../README.md) ![c](../logo.png \"title\") `[code](x.md)` [d](#comment) [e](../../outside.md)\n")},
		"README.md": {Data: []byte("[a](docs/A.md#sidecarstore-old_name) [b](docs) [c](https://example.com/x.md#y)\n" +
			"[d](docs/A.md#top-2) [e](docs/B.md#top) ![f](docs/logo.png)\n\n[g]: docs/C.md\n")},
	}
	want := []string{
		"README.md: docs/A.md#top-2", "README.md: docs/B.md#top", "README.md: docs/C.md", "README.md: docs/logo.png",
		"docs/A.md: #comment", "docs/A.md: ../../outside.md",
	}
	if got := brokenLinks(t, root); !slices.Equal(got, want) {
		t.Errorf("broken links:\n got %q\nwant %q", got, want)
	}
}

// contributorPages is the folder below docs whose pages are linked from CONTRIBUTING.md instead of the users' index.
const contributorPages = "contributing/"

func TestIndexListsEveryPage(t *testing.T) {
	pages := markdownPages(t, os.DirFS(".."))
	for name := range markdownPages(t, os.DirFS("../docs")) {
		index, target := "docs/README.md", name
		if strings.HasPrefix(name, contributorPages) {
			index, target = "CONTRIBUTING.md", "docs/"+name
		}
		if name != "README.md" && !slices.Contains(linkTargets(pages[index]), target) {
			t.Errorf("%s has no link to %s", index, target)
		}
	}
}
