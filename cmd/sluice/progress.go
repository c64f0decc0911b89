package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// withProgress makes run what a command does, and adds --progress to it. progress shows on
// stderr how far the command is; it is nil when nobody looks.
func withProgress(cmd *cobra.Command, run func(cmd *cobra.Command, args []string, progress func(done, total int64)) error) {
	wanted := cmd.Flags().Bool("progress", false, "show progress on stderr; default: when it is a terminal")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		w := cmd.ErrOrStderr()
		switch {
		case terminal(w):
			bar := &progressBar{w: unescaped(w), began: time.Now()}
			defer bar.clear()
			cmd.SetOut(besideBar{cmd.OutOrStdout(), bar})
			cmd.SetErr(besideBar{w, bar})
			return run(cmd, args, bar.show)
		case *wanted:
			return run(cmd, args, func(done, total int64) { fmt.Fprintf(w, "%d of %d bytes\n", done, total) })
		}
		return run(cmd, args, nil)
	}
}

// A progressBar is a line of a terminal that is written over and over.
type progressBar struct {
	w     io.Writer
	began time.Time
	shown bool
}

func (b *progressBar) show(done, total int64) {
	const width = 30
	total = max(total, 1)
	done = min(max(done, 0), total)
	full := int(done * width / total)
	left := ""
	if done > 0 {
		rest := float64(time.Since(b.began)) * float64(total-done) / float64(done)
		left = fmt.Sprintf(", %v left", time.Duration(rest).Round(time.Second))
	}
	fmt.Fprintf(b.w, "\r[%s%s] %3d %%%s%s", strings.Repeat("#", full), strings.Repeat(".", width-full), done*100/total, left, eraseRest)
	b.shown = true
}

const eraseRest = "\x1b[K" // of the line, from the cursor on

func (b *progressBar) clear() {
	if b.shown {
		fmt.Fprint(b.w, "\r"+eraseRest)
		b.shown = false
	}
}

// besideBar writes where the bar is, and takes that away before.
type besideBar struct {
	w   io.Writer
	bar *progressBar
}

func (w besideBar) Write(p []byte) (int, error) {
	w.bar.clear()
	return w.w.Write(p)
}
