// Command apidiff prints the incompatible changes between two versions of a module:
//
//	apidiff MODULE OLD NEW
//
// OLD and NEW are JSON files that map import paths to the compiler's export files, so nothing is compiled again.
package main

import (
	"encoding/json"
	"go/importer"
	"go/token"
	"io"
	"log"
	"os"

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
	return loaded, nil
}
