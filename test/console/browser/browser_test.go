package browser

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

var screenshots = flag.String("screenshots", "", "write a desktop and a phone picture of each page to this `directory`")

// hangTimeout ends a wait for something that is not going to happen.
const hangTimeout = 90 * time.Second

const (
	desktopWidth, desktopHeight = 1280, 720
	phoneWidth, phoneHeight     = 360, 740
)

// A browser is one tab of a headless Chromium that resolves no host name.
type browser struct {
	t   *testing.T
	ctx context.Context

	acceptDialogs atomic.Bool
	dialogs       chan string // the text of each dialog, once it is closed
}

// newBrowser starts Chromium. A script error or a violation of the content security policy fails the test.
func newBrowser(t *testing.T) *browser {
	t.Helper()
	allocator, release := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.NoSandbox, chromedp.StartTimeout(hangTimeout), chromedp.Flag("no-proxy-server", true), chromedp.Flag("ignore-certificate-errors", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	ctx, cancel := chromedp.NewContext(allocator)
	b := &browser{t: t, ctx: ctx, dialogs: make(chan string, 16)}
	messages, dialogs := chromedp.Console(ctx), chromedp.Events(ctx, page.JavascriptDialogOpening)
	logged := make(chan []string, 1)
	go func() {
		var problems []string
		for m, err := range messages {
			if err != nil {
				break
			}
			// Requests to a node fail when a test stops it or provokes an error.
			if !strings.Contains(m.URL, "/console/api/") && (m.Type == "error" || m.Type == chromedp.ConsoleException) {
				problems = append(problems, fmt.Sprintf("%s:%d: %s", m.URL, m.Line+1, m.Text))
			}
		}
		logged <- problems
	}()
	go func() {
		for dialog, err := range dialogs {
			if err == nil {
				_, err = chromedp.Call(ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{Accept: b.acceptDialogs.Load()})
			}
			if err != nil {
				return
			}
			b.dialogs <- dialog.Message
		}
	}()
	t.Cleanup(func() {
		cancel()
		release()
		for _, problem := range <-logged {
			t.Errorf("the browser logged: %s", problem)
		}
	})
	b.do(chromedp.EmulateViewport(desktopWidth, desktopHeight))
	return b
}

func run[T any](b *browser, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, hangTimeout)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, chromedp.Steps(steps...))
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate(url))
}

// until waits for a JavaScript expression to become true.
func (b *browser) until(expression string) {
	b.t.Helper()
	for deadline := time.Now().Add(hangTimeout); !run(b, chromedp.Evaluate[bool]("Boolean("+expression+")")); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatalf("never true: %s\nThe page shows:\n%s", expression, b.text("body"))
		}
	}
}

// text returns the visible text of the first element that a CSS selector matches.
func (b *browser) text(selector string) string {
	b.t.Helper()
	return run(b, chromedp.Evaluate[string](textOf(selector)))
}

func textOf(selector string) string {
	return fmt.Sprintf(`(document.querySelector(%q)?.innerText ?? "")`, selector)
}

// see waits until the text of an element matches a regular expression, in which a space stands for any white space.
func (b *browser) see(selector, pattern string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`new RegExp(%q).test(%s.replace(/\s+/g, " ").trim())`, pattern, textOf(selector)))
}

// seeText waits until the page shows a literal text.
func (b *browser) seeText(text string) {
	b.t.Helper()
	b.see("main", regexp.QuoteMeta(text))
}

// seeFigure waits until the tile with a label shows a value that matches a regular expression.
func (b *browser) seeFigure(label, pattern string) {
	b.t.Helper()
	b.see(fmt.Sprintf("[data-figure=%q] dd > span", label), "^("+pattern+")$")
}

// seeRows waits until the first table of the page has n rows.
func (b *browser) seeRows(n int) {
	b.t.Helper()
	b.until(fmt.Sprintf(`document.querySelector("tbody")?.rows.length === %d`, n))
}

// click waits for the first link or enabled button with a text, and clicks it.
func (b *browser) click(text string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`(e => (e?.click(), e))([...document.querySelectorAll("a[href], button, label")].find(e => e.innerText.trim() === %q && !e.disabled))`, text))
}

// clickFirstRow follows the first link in the page's first table.
func (b *browser) clickFirstRow() {
	b.t.Helper()
	b.until(`(e => (e?.click(), e))(document.querySelector("tbody a"))`)
}

// search replaces the text of the page's search field by typing.
func (b *browser) search(keys string) {
	b.t.Helper()
	b.until(`(e => (e?.focus(), e?.select(), e))(document.querySelector("input[type=search]"))`)
	b.do(chromedp.KeyEvent(keys))
}

// checkLayout fails the test if the page scrolls sideways at desktop or phone width, or shows a missing value.
func (b *browser) checkLayout(name string) {
	b.t.Helper()
	if bad := regexp.MustCompile(`\b(undefined|NaN|null|false|object Object)\b`).FindString(b.text("body")); bad != "" {
		b.t.Errorf("page %s shows %q:\n%s", name, bad, b.text("body"))
	}
	for _, screen := range []struct {
		name          string
		width, height int64
	}{{"phone", phoneWidth, phoneHeight}, {"desktop", desktopWidth, desktopHeight}} {
		b.do(chromedp.EmulateViewport(screen.width, screen.height))
		if width := run(b, chromedp.Evaluate[int64]("document.documentElement.scrollWidth")); width > screen.width {
			b.t.Errorf("page %s is %d pixels wide on a screen of %d", name, width, screen.width)
		}
		if *screenshots != "" {
			if err := os.WriteFile(filepath.Join(*screenshots, name+"-"+screen.name+".png"), run(b, chromedp.FullScreenshot(100)), 0o600); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}
