package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"
)

// Tab is a tab of one test. Its methods wait for what they need, and fail the test if it doesn't come.
type Tab struct {
	t   testing.TB
	ctx context.Context
}

// patience only ends tests that have failed.
const patience = 2 * time.Minute

func (tab *Tab) must(err error) {
	tab.t.Helper()
	if err != nil {
		tab.t.Fatal(err)
	}
}

func run[T any](tab *Tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(tab.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func (tab *Tab) do(action chromedp.Action[chromedp.Void]) {
	tab.t.Helper()
	_, err := run(tab, action)
	tab.must(err)
}

func call[P, R any](tab *Tab, command cdp.Command[P, R], parameters P) {
	tab.t.Helper()
	_, err := chromedp.Call(tab.ctx, command, parameters)
	tab.must(err)
}

// Open loads a page.
func (tab *Tab) Open(url string) {
	tab.t.Helper()
	tab.do(chromedp.Navigate(url))
}

// Back goes to the page before, and waits for it.
func (tab *Tab) Back() {
	tab.t.Helper()
	// The script's answer is lost if that page is faster. The mark keeps it from going back twice.
	tab.Until(`window.returning = true`)
	tab.Until(`!window.returning || (window.returning = false, history.back(), true)`)
	tab.Until(`window.returning === undefined`)
}

// Eval runs JavaScript, also where pages may run none, and stores its value in out, unless that is nil.
func (tab *Tab) Eval(script string, out any) {
	tab.t.Helper()
	value, err := run(tab, chromedp.Evaluate[[]byte](script, chromedp.EvalAwaitPromise))
	if err == nil && out != nil {
		err = json.Unmarshal(value, out)
	}
	tab.must(err)
}

// Until waits until a page has loaded on which a JavaScript expression is true.
func (tab *Tab) Until(condition string) {
	tab.t.Helper()
	began := time.Now()
	for range time.Tick(25 * time.Millisecond) {
		holds, err := run(tab, chromedp.Evaluate[bool](`document.readyState === "complete" && !!(`+condition+`)`)) // fails between two pages
		if holds {
			return
		}
		if time.Since(began) > patience {
			tab.t.Fatalf("never true: %s (%v); the page says:\n%s", condition, err, tab.Text())
		}
	}
}

const visibleText = `document.body.innerText.replace(/\s+/g, " ")`

// Text returns what a person can read, with single spaces.
func (tab *Tab) Text() (text string) {
	tab.t.Helper()
	tab.Eval(visibleText, &text)
	return text
}

// Wait waits until a person can read each of the texts.
func (tab *Tab) Wait(texts ...string) {
	tab.t.Helper()
	for _, text := range texts {
		tab.Until(fmt.Sprintf("%s.includes(%q)", visibleText, text))
	}
}

// Click clicks the first link, button, summary or label whose text begins with label. If that leads to another page, it waits
// for it.
func (tab *Tab) Click(label string) {
	tab.t.Helper()
	tab.ClickBeside("", label)
}

// ClickBeside is Click within the row or list item that has a text.
func (tab *Tab) ClickBeside(text, label string) {
	tab.t.Helper()
	// One script finds and clicks, so that no live update comes between. Its answer is lost if the next page is faster.
	tab.Until(`window.clicking = true`)
	tab.Until(fmt.Sprintf(`!window.clicking || (() => {
		const e = [...document.querySelectorAll("a, button, summary, label")].find(e => e.checkVisibility() && !e.disabled &&
			e.innerText.trim().startsWith(%q) && (e.closest("tr, li")?.innerText ?? "").includes(%q));
		if (!e) return false;
		window.clicking = false;
		window.leaving = e.matches("a:not([href^='#'])") || e.type === "submit" && e.form.method !== "dialog" && e.form.matches(":valid");
		e.click();
		return true;
	})()`, label, text))
	tab.Until(`!window.leaving`)
}

// Fill sets the field whose label begins with label.
func (tab *Tab) Fill(label, value string) {
	tab.t.Helper()
	tab.Until(fmt.Sprintf(`(() => {
		const field = [...document.querySelectorAll("label")].find(e => e.innerText.startsWith(%q)).control;
		field.value = %[2]q;
		field.dispatchEvent(new Event("input"));
		return field.value === %[2]q;
	})()`, label, value))
}

// Press presses keys: \t is Tab, \r Enter, and \x1b Escape.
func (tab *Tab) Press(keys string) {
	tab.t.Helper()
	tab.Eval(`new Promise(painted => requestAnimationFrame(() => requestAnimationFrame(painted)))`, nil)
	tab.do(chromedp.KeyEvent(keys))
}
