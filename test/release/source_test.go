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
	"strings"
	"testing"
)

// This file lists what the released source declares. That source never changes, so patterns that
// depend on its layout are safe. They are never applied to the working tree.

// submatches returns the first group of every match.
func submatches(text, pattern string) []string {
	var found []string
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func requireAtLeast(t *testing.T, n int, found []string) []string {
	t.Helper()
	if len(found) < n {
		t.Fatalf("found %d items in the released source, want at least %d: %q", len(found), n, found)
	}
	return found
}

// releasedGoFiles returns the text of the Go files below some directories, without tests.
func releasedGoFiles(t *testing.T, dirs ...string) []string {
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

func releasedExamples(t *testing.T) []string {
	files, err := filepath.Glob(filepath.Join(released.source, "configs/examples/*.yaml"))
	check(t, err)
	return append(requireAtLeast(t, 6, files),
		filepath.Join(released.source, "configs/default.yaml"), filepath.Join(released.source, "systemd/sluice.yaml"))
}

func releasedAliases(t *testing.T) []string {
	return requireAtLeast(t, 45, submatches(readFile(t, released.source, "configs/brokerconf.go"), `(?m)^\t"(\w+)":`))
}

func releasedRequestCodes(t *testing.T) []string {
	return requireAtLeast(t, 150, submatches(readFile(t, released.source, "protocol/request_codes.go"), `RequestCode = (-?\d+)`))
}

// releasedMetrics returns metric names without their common prefix.
func releasedMetrics(t *testing.T) []string {
	return requireAtLeast(t, 70, submatches(readFile(t, released.source, "sidecar/status/metrics.go"), `\.(?:count|flag|put)\("(\w+)"`))
}

// releasedRoutes returns http.ServeMux patterns.
func releasedRoutes(t *testing.T) []string {
	var routes []string
	for _, text := range releasedGoFiles(t, "cmd", "reload", "sidecar") {
		routes = append(routes, submatches(text, `(?:Handle|HandleFunc|mount)\("([^"]+)",`)...)
		for _, prefix := range submatches(text, `Handle\("([^"]+)"\+verb`) {
			for _, verb := range submatches(text, `(?m)^\t\t"(\w+)":`) {
				routes = append(routes, prefix+verb)
			}
		}
	}
	return requireAtLeast(t, 27, routes)
}

// releasedKeys returns all configuration keys, with * for the name or index of an element.
func releasedKeys(t *testing.T) []string {
	structs := map[string]*ast.StructType{}
	for _, text := range releasedGoFiles(t, "configs") {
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
				keys = append(keys, strings.TrimSuffix(key[1:], "[*]")) // a list of strings is one value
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
	return requireAtLeast(t, 200, keys)
}
