// Command stress writes the overlay with which `make stress` pauses goroutines at random before they take a lock, and
// prints its path for `go test -overlay`.
//
//	stress [-odds N] DIR
//
// The race detector cannot see a race between two critical sections, and the gap between them is usually too short for
// another goroutine to enter. A pause widens it. The pauses are in real time, so they do not advance a synctest
// bubble's clock. Only test binaries pause; the programs that they build and start do not.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// lockMethods are the declarations that get a pause, by their file in GOROOT/src. RWMutex.Lock calls Mutex.Lock.
var lockMethods = map[string]string{
	"sync/mutex.go":   "func (m *Mutex) Lock() {",
	"sync/rwmutex.go": "func (rw *RWMutex) RLock() {",
}

// hookSource is added to package sync, which cannot import a package that sleeps.
const hookSource = `package sync

var BeforeLock = func() {}
`

// pauseSource is added to package testing. It pauses for between a microsecond and 2 ms, with short pauses more likely.
const pauseSource = `package testing

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"syscall"
)

func init() {
	sync.BeforeLock = func() {
		if rand.IntN(%d) == 0 {
			runtime.Gosched()
			pause := syscall.NsecToTimespec(1000 << rand.IntN(12))
			syscall.Nanosleep(&pause, nil)
		}
	}
}
`

func main() {
	log.SetFlags(0)
	odds := flag.Int("odds", 50, "pause before one in `N` locks")
	flag.Parse()
	if flag.NArg() != 1 || *odds < 1 {
		log.Fatal("usage: stress [-odds N] DIR, with N at least 1")
	}
	path, err := writeOverlay(flag.Arg(0), *odds)
	if err != nil {
		log.Fatal("cannot write the overlay: ", err)
	}
	fmt.Println(path)
}

// writeOverlay writes the changed files of the standard library and their list into dir, and returns the list's path.
func writeOverlay(dir string, odds int) (string, error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	library := filepath.Join(strings.TrimSpace(string(goroot)), "src")
	sources, err := changedSources(library, odds)
	if err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for name, source := range sources {
		// With the suffix .go, the directory would be a package of the module that contains it.
		file := filepath.Join(dir, strings.ReplaceAll(name, "/", "-")+".txt")
		if err := os.WriteFile(file, []byte(source), 0o644); err != nil {
			return "", err
		}
		overlay.Replace[filepath.Join(library, name)] = file
	}
	list, err := json.Marshal(overlay)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, list, 0o644)
}

// changedSources returns the text of each changed or added file, by its path below library.
func changedSources(library string, odds int) (map[string]string, error) {
	sources := map[string]string{"sync/stress.go": hookSource, "testing/stress.go": fmt.Sprintf(pauseSource, odds)}
	for name, declaration := range lockMethods {
		text, err := os.ReadFile(filepath.Join(library, name))
		if err != nil {
			return nil, err
		}
		before, after, found := strings.Cut(string(text), declaration)
		if !found {
			return nil, fmt.Errorf("%s of this Go version lacks %q", name, declaration)
		}
		// The call stays on the declaration's line, so that stack traces keep their line numbers.
		sources[name] = before + declaration + " BeforeLock()" + after
	}
	return sources, nil
}
