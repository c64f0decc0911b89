// Command apidiff prints the incompatible changes between two versions of a module:
//
//	apidiff MODULE OLD NEW
//
// OLD and NEW are JSON files that map import paths to the compiler's export files, so nothing is compiled again.
//
// The library of the same name compares the public declarations. It identifies an internal type by its import path,
// and never looks at its definition. No program can import such a type, but a program can use its fields and methods.
// So this command identifies it by its package's name and its own, and compares each one that a program can reach.
package main

import (
	"encoding/json"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: apidiff MODULE OLD NEW")
	}
	if err := compare(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func compare(module, oldList, newList string) error {
	before, err := load(module, oldList)
	if err != nil {
		return err
	}
	after, err := load(module, newList)
	if err != nil {
		return err
	}
	for _, change := range reachableChanges(before, after) {
		fmt.Println("-", change)
	}
	return apidiff.ModuleChanges(before, after).TextIncompatible(os.Stdout, false)
}

func load(module, list string) (*apidiff.Module, error) {
	text, err := os.ReadFile(list)
	if err != nil {
		return nil, err
	}
	var files map[string]string
	if err := json.Unmarshal(text, &files); err != nil {
		return nil, err
	}
	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	loaded := &apidiff.Module{Path: module}
	for path := range files {
		pkg, err := packages.Import(path)
		if err != nil {
			return nil, err
		}
		loaded.Packages = append(loaded.Packages, pkg)
	}
	flattenInternalPaths(loaded)
	return loaded, nil
}

// flattenInternalPaths gives each internal package the path MODULE/internal/NAME, so that a move changes no type.
// Packages that share a name remain distinct values.
func flattenInternalPaths(module *apidiff.Module) {
	for _, public := range module.Packages {
		for _, pkg := range public.Imports() { // export data lists the indirect imports too
			if isInternal(module.Path, pkg) {
				// A package's path has no setter. Its types keep pointing to it, and nothing reads its scope.
				*pkg = *types.NewPackage(module.Path+"/internal/"+pkg.Name(), pkg.Name())
			}
		}
	}
}

func isInModule(module string, pkg *types.Package) bool {
	return pkg != nil && strings.HasPrefix(pkg.Path()+"/", module+"/")
}

func isInternal(module string, pkg *types.Package) bool {
	return isInModule(module, pkg) && strings.Contains(strings.TrimPrefix(pkg.Path(), module)+"/", "/internal/")
}
