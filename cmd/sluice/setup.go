package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	defaultConfigFile = "sluice.yaml"
	serviceConfigDir  = "/etc/sluice" // has the files of the systemd units
)

// A setup is where init and join write.
type setup struct {
	shown      string // the file as the user knows it
	file, data string // absolute
}

// addSetupFlags adds -c and --data.
func addSetupFlags(cmd *cobra.Command, s streams) func() (setup, error) {
	file := cmd.Flags().StringP("config", "c", "", "write the configuration to `FILE`; default: $"+configs.FileVariable+", or "+defaultConfigFile)
	data := cmd.Flags().String("data", "", "data `DIR`; default: sluice-data beside the file, or the service's for a file in "+serviceConfigDir)
	return func() (c setup, err error) {
		c.shown = cmp.Or(*file, configs.Loader{Environ: s.environ}.Variable(configs.FileVariable), defaultConfigFile)
		if c.file, err = filepath.Abs(c.shown); err != nil {
			return c, err
		}
		c.data = filepath.Join(filepath.Dir(c.file), "sluice-data")
		if unit := c.unit(); unit != "" {
			c.data = "/var/lib/" + strings.Replace(unit, "@", "-", 1)
		}
		c.data, err = filepath.Abs(cmp.Or(*data, c.data))
		return c, err
	}
}

// unit returns the systemd unit that reads the file, if there is one.
func (c setup) unit() string {
	switch name, isYAML := strings.CutSuffix(filepath.Base(c.file), ".yaml"); {
	case !isYAML || filepath.Dir(c.file) != serviceConfigDir:
		return ""
	case name == "sluice":
		return name
	default:
		return "sluice@" + name
	}
}

// start returns the command that runs the configuration.
func (c setup) start() string {
	if unit := c.unit(); unit != "" {
		return "systemctl enable --now " + unit
	}
	return ownName() + " run -c " + c.shown
}

// restart is start for the package's file, with which the service may be running.
func (c setup) restart() string {
	if c.file == packagedConfig {
		return "systemctl stop sluice && systemctl enable --now sluice.socket sluice.service"
	}
	return c.start()
}

// yamlText quotes a value, so that it is neither YAML nor a placeholder.
func yamlText(value string) string { return strconv.Quote(strings.ReplaceAll(value, "${", "$${")) }

// A newFile is a file that must not exist yet, unless it is the package's unused configuration.
type newFile struct {
	path string
	text []byte
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// create creates all files or none, durably and in order.
func (c setup) create(files ...newFile) error {
	if i := slices.IndexFunc(files, func(f newFile) bool { return exists(f.path) && !isUnusedPackagedConfig(f.path, c.data) }); i >= 0 {
		if _, err := os.Lstat(files[i].path); err != nil {
			return err
		}
		return fmt.Errorf("%s exists already, and nothing was changed; for another set-up, choose another directory with -c", files[i].path)
	}
	for i, f := range files {
		if err := f.create(c.data); err != nil {
			for _, created := range files[:i] {
				err = errors.Join(err, os.Remove(created.path))
			}
			return err
		}
	}
	return nil
}

// create lets the service read what root writes: through the group of a directory that is closed to all others, as
// the package's is, or else as the owner of the data directory.
func (f newFile) create(data string) error {
	if isUnusedPackagedConfig(f.path, data) {
		return replaceFile(f.path, f.text)
	}
	dir := filepath.Dir(f.path)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if _, gid := ownerOf(info); info.Mode().Perm()&0o007 == 0 && gid != os.Getegid() && os.Geteuid() == 0 {
		return f.write(0o640, info)
	}
	if service, err := os.Stat(data); err == nil {
		info = service
	}
	return f.write(0o600, info)
}

func (f newFile) write(mode fs.FileMode, owner fs.FileInfo) error {
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(f.text)
	if err = errors.Join(err, chownLike(f.path, owner), file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(f.path))
	}
	return segment.OS().SyncDir(filepath.Dir(f.path))
}

// replaceFile changes the content of a file atomically, and keeps its owner and mode.
func replaceFile(path string, text []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	next := newFile{path + ".tmp", text}
	_ = os.Remove(next.path) // left by a crash
	if err := next.write(info.Mode().Perm(), info); err != nil {
		return err
	}
	if err := os.Rename(next.path, path); err != nil {
		return err
	}
	return segment.OS().SyncDir(filepath.Dir(path))
}

func ownerOf(info fs.FileInfo) (uid, gid int) {
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid)
}

// chownLike gives a file the owner of another, if the process is root's.
func chownLike(path string, other fs.FileInfo) error {
	if os.Geteuid() != 0 {
		return nil
	}
	uid, gid := ownerOf(other)
	return os.Lchown(path, uid, gid)
}
