package wallclock

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	hookPackage = "github.com/sluicemq/sluice/test/soak/wallclock/hook"
	// The two symbols have the same length, so that one can replace the other in a compiled package.
	runtimeSymbol = "time.runtimeNow"
	hookSymbol    = "time.shiftedNow"
)

// Build builds a main package in dir, so that it follows a Clock, and returns the path of the program.
//
// A change to the source of package time would compile nearly everything again. So only the linker gets another package time:
// a copy of the compiled one that calls the hook.
func Build(dir, mainPackage string) (path string, err error) {
	overlay, err := importHook(dir, mainPackage)
	if err != nil {
		return "", err
	}
	const line = `{{if .Export}}packagefile {{.ImportPath}}={{.Export}}{{end}}`
	packages, err := goCommand("list", "-overlay", overlay, "-deps", "-export", "-f", line, mainPackage)
	if err != nil {
		return "", err
	}
	original, redirected := archiveOf(packages, "time"), filepath.Join(dir, "time.a")
	config := filepath.Join(dir, "importcfg")
	err = errors.Join(redirect(original, redirected), os.WriteFile(config, []byte(strings.Replace(packages, original, redirected, 1)), 0o600))
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, filepath.Base(mainPackage))
	_, err = goCommand("build", "-overlay", overlay, fmt.Sprintf("-ldflags=-w -importcfg '%s'", config), "-o", path, mainPackage)
	return path, err
}

// importHook writes an overlay that makes a package import the hook, and returns its path.
func importHook(dir, mainPackage string) (overlay string, err error) {
	sources, err := goCommand("list", "-find", "-f", "{{.Dir}}", mainPackage)
	if err != nil {
		return "", err
	}
	const name = "wallclockhook.go"
	overlay, file := filepath.Join(dir, "overlay.json"), filepath.Join(dir, name)
	return overlay, errors.Join(
		os.WriteFile(file, fmt.Appendf(nil, "package main\nimport _ %q\n", hookPackage), 0o600),
		os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, filepath.Join(sources, name), file), 0o600),
	)
}

// archiveOf returns the file of a package in the linker's list.
func archiveOf(packages, importPath string) string {
	_, rest, _ := strings.Cut(packages, "packagefile "+importPath+"=")
	archive, _, _ := strings.Cut(rest, "\n")
	return archive
}

// redirect copies the compiled package time, with its call of the runtime's clock going to the hook.
func redirect(from, to string) error {
	archive, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if !bytes.Contains(archive, []byte(runtimeSymbol)) {
		return fmt.Errorf("cannot redirect time.Now: this version of Go has no %s", runtimeSymbol)
	}
	return os.WriteFile(to, bytes.ReplaceAll(archive, []byte(runtimeSymbol), []byte(hookSymbol)), 0o600)
}

// goCommand returns the output of a go command. It has the flags of package testbin, so that both share compiled packages.
func goCommand(verb string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", append([]string{verb, "-trimpath", "-buildvcs=false", "-tags=grpcnotrace"}, args...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", verb, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
