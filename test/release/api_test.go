//go:build release

package release

import (
	"cmp"
	"encoding/json"
	"errors"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestGoAPI(t *testing.T) {
	t.Parallel()
	now := exportData(t, current)
	// apidiff exits with 0 whatever it finds. Going back to the first release shows that it reports removed declarations.
	t.Run("reversed", func(t *testing.T) {
		if !strings.Contains(apidiff(t, now, exportData(t, exactly(t, firstRelease))), "MasterChanged: removed") {
			t.Error("apidiff would not report the removal of a method")
		}
	})
	eachRelease(t, since(firstRelease), func(t *testing.T, released *version) {
		found, known := slices.Collect(strings.Lines(apidiff(t, exportData(t, released), now))), releasedBreaks(t, released)
		for _, line := range found {
			if !slices.Contains(known, line) {
				t.Errorf("incompatible change: %s", line)
			}
		}
		for _, line := range known {
			if !slices.Contains(found, line) {
				t.Errorf("%s lists a change that apidiff does not report: %s", breaksFile, line)
			}
		}
		// Comparing with an empty module shows that it has loaded every package.
		report := apidiff(t, exportData(t, released), nil)
		for path := range exportData(t, released) {
			if !strings.Contains(report, path+": removed") {
				t.Errorf("apidiff would not report the removal of %s", path)
			}
		}
	})
}

// breaksFile lists the changes of a release's API that a later release has made already. The comparison with that
// later release keeps the types from changing again. Never list a change that is not released.
const breaksFile = "api-breaks.txt"

func releasedBreaks(t *testing.T, released *version) []string {
	text, err := os.ReadFile(testdata(released.name, breaksFile))
	if !errors.Is(err, os.ErrNotExist) {
		check(t, err)
	}
	return submatches(string(text), `(?m)^(- .*\n)`)
}

// apidiff returns a line for each incompatible change between two results of exportData.
func apidiff(t *testing.T, before, after map[string]string) string {
	args := []string{".", module}
	for _, files := range []map[string]string{before, after} {
		text, err := json.Marshal(files)
		check(t, err)
		args = append(args, tempFile(t, "exports.json", string(text)))
	}
	report, err := goTool("apidiff", "run", args...)
	check(t, err)
	return report
}

// TestJSONTags compares the JSON names in exported structs, which apidiff ignores. It covers the
// optional fields that the responses in TestRunningProcess omit, also in the internal types of fields.
func TestJSONTags(t *testing.T) {
	t.Parallel()
	compare(t, since(firstRelease), atLeast{1200, 1400, 1580, 1610, 1670}, func(t *testing.T, v *version) surface {
		s, files := surface{}, exportData(t, v)
		packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
		for path := range files {
			pkg, err := packages.Import(path)
			check(t, err)
			for _, name := range pkg.Scope().Names() {
				if object, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && object.Exported() {
					s.addJSONTags(strings.TrimPrefix(path, module+"/")+"."+name, object.Type(), nil)
				}
			}
		}
		return s
	})
}

// addJSONTags records the fields of a struct. enclosing has the structs that contain it, which ends a recursive type.
func (s surface) addJSONTags(owner string, typ types.Type, enclosing []*types.Struct) {
	fields, ok := typ.Underlying().(*types.Struct)
	if !ok || slices.Contains(enclosing, fields) {
		return
	}
	enclosing = append(slices.Clone(enclosing), fields)
	for i := range fields.NumFields() {
		field, tag := fields.Field(i), reflect.StructTag(fields.Tag(i)).Get("json")
		switch item, parts := owner+"."+field.Name(), strings.Split(tag, ","); {
		case tag == "" && field.Embedded():
			s.addJSONTags(owner, elementOf(field.Type()), enclosing)
		case tag != "" && tag != "-":
			s[item] = cmp.Or(parts[0], field.Name())
			if slices.Contains(parts[1:], "string") {
				s[item] += " (quoted)"
			}
			if !strings.Contains(tag, ",omit") {
				s[item+" when empty"] = "present"
			}
			if element := elementOf(field.Type()); isInternal(element) {
				s.addJSONTags(item, element, enclosing)
			}
		}
	}
}

// elementOf returns the type behind all pointers, slices and maps.
func elementOf(typ types.Type) types.Type {
	if container, ok := typ.Underlying().(interface{ Elem() types.Type }); ok {
		return elementOf(container.Elem())
	}
	return typ
}

func isInternal(typ types.Type) bool {
	named, ok := types.Unalias(typ).(*types.Named)
	return ok && named.Obj().Pkg() != nil && strings.Contains(named.Obj().Pkg().Path(), "/internal/")
}
