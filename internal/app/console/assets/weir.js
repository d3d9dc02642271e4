// The pages work without this script. It adds a theme, a time zone, keys, a count of ticked rows, and live updates.
(() => {
  const root = document.documentElement;
  const $ = (selector, within = document) => within.querySelector(selector);
  const $$ = (selector, within = document) => [...within.querySelectorAll(selector)];
  const onClick = (act, handle) => $$(`[data-act=${act}]`).forEach(button => button.addEventListener("click", handle));

  // A private window may refuse to store anything.
  const kept = (key, store = "localStorage") => { try { return window[store].getItem("weir." + key) } catch { return null } };
  const keep = (key, value, store = "localStorage") => { try { window[store].setItem("weir." + key, value) } catch { } };

  root.classList.add("scripted");
  if (kept("theme")) root.dataset.theme = kept("theme");

  function theme() {
    onClick("theme", () => {
      const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
      keep("theme", root.dataset.theme = dark ? "light" : "dark");
    });
  }

  // One switch turns every time, the words beside them, and the charts' axes. The form of each text stays.
  let local = kept("zone") === "local";
  function showZone(within) {
    const name = local ? Intl.DateTimeFormat().resolvedOptions().timeZone : "UTC";
    const two = n => String(n).padStart(2, "0");
    for (const time of $$("time[datetime]", within)) {
      const at = new Date(time.dateTime), utc = time.dataset.utc ??= time.textContent;
      time.title = time.dateTime;
      time.textContent = !local ? utc : utc
        .replace(/\d\d:\d\d/, two(at.getHours()) + ":" + two(at.getMinutes()))
        .replace(/^\d?\d [A-Z][a-z]+/, at.getDate() + " " + at.toLocaleString("en-US", { month: "short" }))
        .replace(/ \d{4} /, ` ${at.getFullYear()} `);
    }
    $$(".tz, [data-act=zone]", within).forEach(e => e.textContent = name);
    $$("[data-l]", within).forEach(e => e.dataset.l = (e.dataset.u ??= e.dataset.l).replace("UTC", name));
  }

  function zone() {
    onClick("zone", () => {
      local = !local;
      keep("zone", local ? "local" : "utc");
      showZone(document);
    });
    showZone(document);
  }

  function ticks() {
    const all = $("[data-all]"), rows = $$("[data-row]");
    if (!all) return;
    const count = () => {
      const n = rows.filter(row => row.checked).length;
      all.checked = n === rows.length;
      all.indeterminate = n > 0 && n < rows.length;
      $("[data-ticked]").textContent = n;
    };
    all.addEventListener("change", () => { rows.forEach(row => row.checked = all.checked); count() });
    rows.forEach(row => row.addEventListener("change", count));
    addEventListener("pageshow", count);
  }

  // A reason survives the end of a session, but only for its own preview. Its error is tied to the field.
  function reason() {
    const field = $("#why");
    if (!field) return;
    const preview = "why." + field.dataset.preview;
    field.value ||= kept(preview, "sessionStorage") ?? "";
    field.addEventListener("input", () => keep(preview, field.value, "sessionStorage"));
    field.addEventListener("invalid", () => {
      field.setAttribute("aria-invalid", "true");
      $("#why-error").textContent = "Not done: write a reason of 3 to 500 characters.";
    });
  }

  function keys() {
    const help = $("#keys");
    if (!help) return;
    let on = kept("single") !== "off", going = false;
    const show = () => $$("[data-act=single]").forEach(box => box.checked = on);
    show();
    onClick("single", e => { on = e.target.checked; keep("single", on ? "on" : "off"); show() });
    onClick("keys", () => help.showModal());

    const row = () => document.activeElement.closest("tr, li");
    const move = by => {
      const links = $$("[data-link]"), at = links.findIndex(link => row()?.contains(link));
      links[Math.max(0, Math.min(links.length - 1, at + by))]?.focus();
    };
    const does = {
      "?": () => help.showModal(),
      "/": () => ($("main input[type=search]") ?? $("#find")).focus(),
      g: () => going = true,
      j: () => move(1),
      k: () => move(-1),
      x: () => row()?.querySelector("[data-row]")?.click(),
      a: () => $("[data-all]")?.click(),
      p: () => ($("[data-row]:checked") ? $("button[form=ticked]") : $("main .go[form=ask]") ?? $("main [form=ask][name=of]"))?.click(),
    };
    addEventListener("keydown", e => {
      const page = going && $$("[data-key]").find(link => link.dataset.key === e.key);
      going = false;
      if (!on || e.ctrlKey || e.metaKey || e.altKey || help.open) return;
      if (e.target.matches("input:not([type=checkbox]), textarea, select")) return;
      if (page) page.click();
      else if (does[e.key]) does[e.key]();
      else return;
      e.preventDefault();
    });
  }

  // age writes whole seconds as units.Age does: 45s, 5m10s, 2h, 3d4h.
  function age(seconds) {
    const units = [[86400, "d"], [3600, "h"], [60, "m"], [1, "s"]];
    if (seconds < 60) return seconds + "s";
    const [[large, name], [small, smallName]] = units.filter(([size]) => size <= seconds);
    const rest = Math.floor(seconds % large / small);
    return Math.floor(seconds / large) + name + (rest ? rest + smallName : "");
  }

  // showStale says that the page is no longer current, and turns its acts off. With null, it takes that back.
  function showStale(trouble) {
    document.body.classList.toggle("stale", !!trouble);
    $("#banner").hidden = !trouble;
    $("#live").hidden = !trouble && "still" in $("#live").dataset;
    $("#live").classList.toggle("off", !!trouble);
    $("#live span").textContent = trouble ? age(trouble.seconds) + " old" : "live";
    if (!trouble) {
      $$("[data-off]").forEach(button => { button.disabled = false; delete button.dataset.off });
      return;
    }
    const say = (id, text) => { if ($(id).textContent !== text) $(id).textContent = text }; // a change is read aloud
    say("#silent", trouble.who);
    say("#silence", age(trouble.seconds));
    say("#cause", trouble.cause);
    $("h1").dataset.then = `As it was at ${$("#asof time").textContent} ${$("#asof .tz").textContent}: `;
    $$("main button:enabled").filter(button => button.form?.method === "post").forEach(button => {
      button.disabled = true;
      button.dataset.off = "";
    });
  }

  function apply(update) {
    for (const [id, html] of Object.entries(update.parts ?? {})) {
      const part = document.createElement("template"), target = document.getElementById(id);
      part.innerHTML = html;
      showZone(part.content);
      if (target) htmx.swap({ text: part.innerHTML, target, sourceElement: target, swap: "innerMorph swapEmpty:true" });
    }
    for (const link of $$("[data-key]")) {
      $(".n", link).hidden = !update.badges[link.dataset.key];
      $(".n span", link).textContent = update.badges[link.dataset.key];
    }
    const skew = Math.round(Math.abs(Date.now() - new Date(update.now)) / 1000);
    $("#skew").textContent = skew > 5
      ? `Your clock differs from the database's by ${age(skew)}. This page uses the database's clock.` : "";
  }

  function live() {
    const { stream, patience, down } = document.body.dataset;
    if (!stream) return;
    let source, heard = performance.now(), failure = null;
    const listen = () => {
      source?.close();
      if (document.hidden) return;
      source = new EventSource(stream);
      source.onerror = () => failure = { who: "The console", cause: "It has stopped, or your session has ended." };
      source.onmessage = event => {
        const update = JSON.parse(event.data);
        if (update.error) {
          failure = { who: "The database", cause: "Last answer: " + update.error };
          if (update.last) source.close();
        } else if (update.go || down !== undefined) {
          source.onmessage = null;
          location.replace(update.go ?? location.pathname + location.search);
        } else {
          heard = performance.now();
          failure = null;
          showStale(null);
          apply(update);
        }
      };
    };
    listen();
    document.addEventListener("visibilitychange", () => {
      if (!failure) heard = performance.now();
      listen();
    });
    setInterval(() => source?.readyState === EventSource.CLOSED && listen(), 2000);
    if (down !== undefined) return;
    onClick("reload", () => location.reload());
    setInterval(() => {
      const silence = performance.now() - heard;
      if (!document.hidden && silence > (failure ? 5000 : patience)) {
        showStale({ who: "The database", cause: "", ...failure, seconds: Math.round(silence / 1000) });
      }
    }, 500);
  }

  addEventListener("DOMContentLoaded", () => [theme, zone, ticks, reason, keys, live].forEach(start => start()));
})();
