//go:build release

package release

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

const module = "github.com/sluicemq/sluice"

// parallelTests is the default of -parallel. The tests mostly wait for timers of the servers, so
// the number of processors would be too low.
const parallelTests = "12"

func TestMain(m *testing.M) {
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) (err error) {
	if err := flag.Set("test.parallel", parallelTests); err != nil {
		return err
	}
	flag.Parse()
	dir, err := os.MkdirTemp("", "sluice-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := buildVersions(dir); err != nil {
		return err
	}
	m.Run()
	return nil
}

// buildVersions builds one version after the other, so that the packages they share compile once.
func buildVersions(dir string) (err error) {
	if current.source, err = filepath.Abs("../.."); err != nil {
		return err
	}
	if err := current.build(dir); err != nil {
		return err
	}
	for _, v := range since(firstRelease) {
		if v.source, err = extract(current.source, v.commit); err != nil {
			return err
		}
		if err := v.build(dir); err != nil {
			return err
		}
	}
	return nil
}

// extract returns a directory with the files of a commit. Later runs use it again.
func extract(repository, commit string) (dir string, err error) {
	if _, err := tool(repository, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		return "", fmt.Errorf("cannot find the released commit %.7s in the git history; use a full clone, or run 'git fetch --unshallow': %w", commit, err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir = filepath.Join(cache, "sluice-release", commit)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return "", err
	}
	staging, err := os.MkdirTemp(filepath.Dir(dir), "staging-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if _, err := tool(repository, "git", "archive", "--prefix=source/", "-o", filepath.Join(staging, "source.tar"), commit); err != nil {
		return "", err
	}
	if _, err := tool(staging, "tar", "-xf", "source.tar"); err != nil {
		return "", err
	}
	// A concurrent run may have finished first.
	if err := os.Rename(filepath.Join(staging, "source"), dir); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	return dir, nil
}

func TestMissingCommitIsExplained(t *testing.T) {
	_, err := extract(current.source, strings.Repeat("1", 40))
	if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Fatalf("got %v, want an error that names the fix", err)
	}
}

// command prepares the binary with an empty environment and working directory, so that the
// developer's settings can neither change a result nor select a real installation.
func (v *version) command(ctx context.Context, t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, v.binary, args...)
	cmd.Dir, cmd.Env = t.TempDir(), []string{}
	return cmd
}

// run returns the standard output of a command that must succeed.
func (v *version) run(t *testing.T, args ...string) string {
	t.Helper()
	return v.runWithEnv(t, nil, args...)
}

func (v *version) runWithEnv(t *testing.T, env []string, args ...string) string {
	t.Helper()
	cmd := v.command(bounded(t), t, args...)
	cmd.Env = append(cmd.Env, env...)
	out, err := output(cmd)
	check(t, err)
	return out
}

// tool runs a program in dir and returns its standard output.
func tool(dir, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	return output(cmd)
}

func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%.300s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}

// bounded returns a context that guards one operation against hanging.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	t.Cleanup(cancel)
	return ctx
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	check(t, err)
	return string(text)
}

func tempFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func testdata(path ...string) string {
	return filepath.Join(current.source, "test", "release", "testdata", filepath.Join(path...))
}
