//go:build release

package release

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file lists what the released sources declare. They never change, so patterns that
// depend on their layout are safe. They are never applied to the working tree.

// submatches returns the first group of every match.
func submatches(text, pattern string) []string {
	var found []string
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func requireAtLeast(t *testing.T, released *version, items atLeast, found []string) []string {
	t.Helper()
	if n := items.of(released); len(found) < n {
		t.Fatalf("found %d items in the source of %s, want at least %d: %q", len(found), released.name, n, found)
	}
	return found
}

// releasedGoFiles returns the text of the Go files below some directories, without tests.
func releasedGoFiles(t *testing.T, released *version, dirs ...string) []string {
	var texts []string
	for _, dir := range dirs {
		check(t, fs.WalkDir(os.DirFS(released.source), dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				texts = append(texts, readFile(t, released.source, path))
			}
			return err
		}))
	}
	return texts
}

func releasedExamples(t *testing.T, released *version) []string {
	files, err := filepath.Glob(filepath.Join(released.source, "configs/examples/*.yaml"))
	check(t, err)
	files = append(requireAtLeast(t, released, atLeast{6, 13, 16}, files), filepath.Join(released.source, "systemd/sluice.yaml"))
	if !released.includes(secondRelease) {
		return append(files, filepath.Join(released.source, "configs/default.yaml"))
	}
	return append(files, filepath.Join(released.source, "deploy/image/sluice.yaml"), tempFile(t, "default.yaml", released.run(t, "config", "default")))
}

// releasedAliases returns the properties of a broker.conf.
func releasedAliases(t *testing.T, released *version) []string {
	names := submatches(readFile(t, released.source, "configs/brokerconf.go"), `(?m)^\t"(\w+)":`)
	if released.includes(secondRelease) {
		text := strings.Join(releasedGoFiles(t, released, "configs"), "")
		for _, tag := range submatches(text, ` conf:"([\w|]+)`) {
			names = append(names, strings.Split(tag, "|")...)
		}
		for _, list := range submatches(text, `(?:storeSubdirectories = map\[string\]string|haProperties = \[\]string|haProperties, \[\]string)\{([^}]*)\}`) {
			names = append(names, submatches(list, `"([a-z]+[A-Z]\w*)"`)...)
		}
	}
	return requireAtLeast(t, released, atLeast{45, 57}, names)
}

// releasedRequestCodes returns the codes of all releases.
func releasedRequestCodes(t *testing.T) (codes []int) {
	for _, released := range since(firstRelease) {
		text := strings.Join(releasedGoFiles(t, released, "protocol"), "")
		for _, number := range requireAtLeast(t, released, atLeast{150}, submatches(text, `RequestCode = (-?\d+)`)) {
			code, err := strconv.Atoi(number)
			check(t, err)
			codes = append(codes, code)
		}
	}
	slices.Sort(codes)
	return slices.Compact(codes)
}

// releasedMetrics returns metric names without their common prefix.
func releasedMetrics(t *testing.T, released *version) []string {
	if !released.includes(secondRelease) {
		return requireAtLeast(t, released, atLeast{70}, submatches(readFile(t, released.source, "sidecar/status/metrics.go"), `\.(?:count|flag|put)\("(\w+)"`))
	}
	// These sources compose names from parts. Their own tests check that the guides list them all.
	const row = "(?m)^\\| `sluice_(\\w+)`"
	if released.includes(thirdRelease) {
		return requireAtLeast(t, released, atLeast{170}, submatches(readFile(t, released.source, "docs/reference/metrics.md"), row))
	}
	guide := readFile(t, released.source, "docs", "MONITORING.md")
	names := submatches(guide, row)
	for _, name := range submatches(section(guide, "### Stores"), row) {
		names = append(names, "broker_"+name)
	}
	for _, cell := range submatches(section(readFile(t, released.source, "docs", "FLEET.md"), "## Metrics"), `(?m)^\|([^|]+)`) {
		for _, name := range submatches(cell, "`(\\w+)") {
			names = append(names, "fleet_"+name)
		}
	}
	return requireAtLeast(t, released, atLeast{159}, names)
}

// section returns the Markdown between a heading and the next.
func section(text, heading string) string {
	_, text, _ = strings.Cut(text, "\n"+heading+"\n")
	text, _, _ = strings.Cut(text, "\n#")
	return text
}

// releasedRoutes returns http.ServeMux patterns. It omits the console's API, which is private.
func releasedRoutes(t *testing.T, released *version) []string {
	var routes []string
	dirs := []string{"cmd", "reload", "sidecar"}
	if released.includes(secondRelease) {
		dirs = append(dirs, "internal")
	}
	for _, text := range releasedGoFiles(t, released, dirs...) {
		routes = append(routes, submatches(text, `(?:Handle|HandleFunc|mount)\("([^"]+)",`)...)
		routes = append(routes, submatches(text, `\wRoute += "(/[^"]+)"`)...)
		for _, prefix := range submatches(text, `Handle\("([^"]+)"\+verb`) {
			for _, verb := range submatches(text, `(?m)^\t\t"(\w+)":`) {
				routes = append(routes, prefix+verb)
			}
		}
		for _, path := range submatches(text, `const path = " (/[^"]+/relay)"`) {
			routes = append(routes, "POST "+path, "POST "+path+"/", "PUT "+path, "PUT "+path+"/", "GET "+path+"/ping")
		}
		for _, role := range submatches(text, `mountRole\(mux, (\w+)\.StatusRoute`) {
			for _, page := range submatches(text, `"GET "\+path\+"([^"]+)"`) {
				routes = append(routes, "GET /v1/"+role+page)
			}
		}
	}
	return requireAtLeast(t, released, atLeast{27, 55, 60, 70}, routes)
}

// releasedKeys returns all configuration keys under their original names, with * for the name or index of an element.
func releasedKeys(t *testing.T, released *version) []string {
	structs := map[string]*ast.StructType{}
	for _, text := range releasedGoFiles(t, released, "configs") {
		file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
		check(t, err)
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				structs[spec.Name.Name], _ = spec.Type.(*ast.StructType)
			}
		}
	}
	var keys []string
	var walk func(key string, typ ast.Expr)
	walk = func(key string, typ ast.Expr) {
		switch typ := typ.(type) {
		case *ast.MapType:
			walk(key+".*", typ.Value)
		case *ast.ArrayType:
			walk(key+"[*]", typ.Elt)
		case *ast.Ident:
			if structs[typ.Name] == nil {
				keys = append(keys, originalNames.Replace(strings.TrimSuffix(key[1:], "[*]"))) // a list of strings is one value
				return
			}
			for _, field := range structs[typ.Name].Fields.List {
				if field.Tag != nil {
					walk(key+"."+reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("koanf"), field.Type)
				}
			}
		default:
			t.Fatalf("key %s has an unexpected type %T", key, typ)
		}
	}
	walk("", ast.NewIdent("Config"))
	return requireAtLeast(t, released, atLeast{200, 200, 306, 311}, keys)
}
