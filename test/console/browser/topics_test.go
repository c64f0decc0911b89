package browser

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
)

func TestMessagesAreBrowsedAndFoundByKey(t *testing.T) {
	t.Parallel()
	edge := startEdge(t, newCore(t))
	edge.send(t, "readings", readings(60)...)
	b := newBrowser(t)
	b.open(edge.console())
	b.click("Topics")
	b.see("tbody", "readings 60 60 4 ")
	b.checkLayout("topics")

	b.click("readings")
	b.seeRows(25)
	b.checkLayout("topic")
	first := b.text("tbody")
	b.click("Older")
	b.until(fmt.Sprintf("%s !== %q", textOf("tbody"), first))
	b.click("Older")
	b.seeRows(10)

	b.search("reading-41" + kb.Enter)
	b.seeRows(1)
	b.see("tbody", `"pump-1", "celsius": 27.* reading-41 temperature`)
	b.clickFirstRow()
	b.see("pre", `^\{"sensor": "pump-1", "celsius": 27\}$`)
	b.checkLayout("message")

	b.open(edge.console() + "#/topic?name=readings&key=absent")
	b.seeText("No message has this key or id")
	b.open(edge.console() + "#/topic?name=misspelt")
	b.see(".note.bad", "misspelt")
}

func TestMessageContentStaysText(t *testing.T) {
	t.Parallel()
	const markup = `<img/src=x/onerror=alert(1)><script>alert(2)</script>&amp;`
	edge := startEdge(t, newCore(t))
	edge.send(t, "text", line{
		Body: markup + "\x1b[2J\u202e" + strings.Repeat("long", 500), Key: markup, Tag: markup, Properties: map[string]string{"<i>name": markup},
	})
	edge.send(t, "binary", line{Binary: []byte{0, 0xff, 0xfe}})
	b := newBrowser(t)
	check := func(page string, times int) {
		t.Helper()
		if got := strings.Count(b.text("main"), markup); got < times {
			t.Errorf("page %s shows the markup as text %d times, want %d:\n%s", page, got, times, b.text("main"))
		}
		if n := run(b, chromedp.Evaluate[int](`document.querySelectorAll("main img, main script, main i").length`)); n > 0 || len(b.dialogs) > 0 {
			t.Errorf("page %s has %d elements from the message, and opened %d dialogs", page, n, len(b.dialogs))
		}
		b.checkLayout(page)
	}
	b.open(edge.console() + "#/topic?name=text")
	b.seeText(markup)
	check("text-list", 3)
	b.clickFirstRow()
	b.see("pre", `\\u001b\[2J\\u202elong`)
	check("text-message", 4)

	b.open(edge.console() + "#/topic?name=binary")
	b.see("tbody", " binary ")
	b.clickFirstRow()
	b.see("pre", "^AP/\\+$")
}

func TestTenThousandTopicsArePaged(t *testing.T) {
	t.Parallel()
	core := newCore(t).start(t)
	configs := make([]protocol.TopicConfig, 10_000)
	for i := range configs {
		configs[i] = protocol.TopicConfig{TopicName: fmt.Sprintf("site-%05d", i), ReadQueueNums: 4, WriteQueueNums: 4, Perm: protocol.PermRead | protocol.PermWrite}
	}
	if err := core.Broker().Topics().Update(configs...); err != nil {
		t.Fatal(err)
	}
	b := newBrowser(t)
	b.open(core.console() + "#/topics?q=site")
	b.seeText("1 to 50 of 10,000")
	b.seeRows(50)
	b.click("Next")
	b.see("tbody", "^site-00050 ")
	b.checkLayout("many-topics")

	b.search("site-099")
	b.seeText("1 to 50 of 100")
	b.do(chromedp.KeyEvent("99")) // the field has kept the focus
	b.seeRows(1)
	b.see("tbody", "^site-09999 ")

	largest := run(b, chromedp.Evaluate[int](`Math.max(...performance.getEntriesByType("resource").map(r => r.decodedBodySize))`))
	if largest == 0 || largest > 32<<10 {
		t.Errorf("the largest response has %d bytes, want at most 32 KiB", largest)
	}
}

func TestGroupShowsLagMembersAndDeadLetters(t *testing.T) {
	t.Parallel()
	core := newCore(t).start(t)
	edge := startEdge(t, core)
	edge.send(t, "orders", line{Body: "cannot be parsed"})
	b := newBrowser(t)
	b.open(core.console())
	b.seeFigure("Stored", "1")

	options := client.ConsumerOptions{Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromFirst}
	consumer, err := core.connect(t).Consume(t.Context(), options, func(context.Context, *client.Message) error { return client.ErrDeadLetter })
	if err != nil {
		t.Fatal(err)
	}
	b.click("Groups")
	b.click("billing")
	b.seeFigure("Members", "1")
	b.seeFigure("Dead letters", "1")
	b.checkLayout("group")

	if err := consumer.Close(); err != nil {
		t.Fatal(err)
	}
	edge.send(t, "orders", readings(12)...)
	b.seeFigure("Members", "0")
	b.seeFigure("Lag", "12")
	b.seeFigure("Oldest unread", `[1-9]\w+`)
	b.click("Groups")
	b.see("tbody", `^billing 12 0 0 \d 1`)
	b.checkLayout("groups")
	b.click("1")
	b.see("h1", "^%DLQ%billing$")
	b.seeText("cannot be parsed")
}
