# SPDX-License-Identifier: Apache-2.0
"""Published pages and their service workers in Chromium, at a new mesh with the default origins."""

import re

from harness import TOP, eventually
from harness.webdriver import chromium

from .bed import expect
from .browser import Home
from .web import token


def publish(bed, server, files):
    folder = bed.scratch / "page"
    folder.mkdir()
    for name, text in files.items():
        (folder / name).write_text(text)
    bed.run("content", "publish", "page", folder, "--keys", bed.keys, "--data", server.data)
    eventually(lambda: server.admin("GET", "/content/page/")[0] == 200, "the page")


def take_over_the_console_from_a_page(bed):
    """A page whose worker copies the opener policy holds the window in which an operator is signed in."""
    centre = bed.server("centre", "hq", "--central")
    script = (TOP / "Tests/System/Console/published.js").read_text()
    publish(bed, centre, {"index.html": '<body><script src="published.js"></script>', "published.js": script})
    operator = token(bed, centre, "ops", "_operator:w")
    secret, api = operator["Authorization"].split()[1], f"http://127.0.0.1:{centre.http_port}"
    with chromium(bed.sandbox) as browser:
        run, page = browser.execute_script, browser.current_window_handle

        def wait_for_operator():
            eventually(lambda: "Sync now" in run("return document.body?.innerText ?? ''"), "the operator's console")

        browser.get(f"{api}/content/page/")
        run("attempts.worker('./'); return navigator.serviceWorker.ready.then(String)")
        browser.get(browser.current_url + "same-opener-policy")
        run("attempts.openWindow(arguments[0])", f"{api}/ui#token={secret}")
        console = eventually(lambda: set(browser.window_handles) - {page}, "the console's window").pop()
        browser.switch_to.window(console)
        wait_for_operator()
        browser.switch_to.window(page)
        expect("Sync now" not in run("return attempts.heldWindow().text"), "the page controls the console")
        expect(run("return attempts.request('GET', '/ui')") == 404, "the console runs on the page's origin")
        expect(run("return attempts.request('POST', '/v1/sync')") == 403, "loopback makes the page an operator")
        reply = run("return attempts.request('GET', arguments[0]).catch(error => error.name)", f"{api}/v1/whoami")
        expect(reply == "TypeError", f"the API's port responds {reply} to the page")

        browser.switch_to.window(console)
        browser.refresh()
        wait_for_operator()
        worker = centre.http("GET", "/content/page/published.js", headers={"Service-Worker": "script"})
        expect(worker[0] == 307, "a published worker can be registered on the console's origin")
        session = "return fetch('/v1/session', {method: 'POST', headers: arguments[0]}).then(reply => reply.status)"
        expect(run(session, operator) == 204, "the operator gets no cookie")
        browser.get(f"{api}/content/page/")
        expect(secret not in str(run("return attempts.stores()")), "the page finds the token in the console's tab")
        expect(run("return attempts.request('POST', '/v1/sync')") == 401, "the page uses the operator's cookie")


def borrow_the_token_of_a_service_worker(bed):
    """Another origin, which a kiosk page embeds, tries to get files through the manual's service worker."""
    centre, foreign = bed.server("centre", "hq", "--central"), Home()
    kiosk = token(bed, centre, "kiosk", "_content:r")
    manual = (TOP / "Sources/Documentation/Applications/JavaScript.md").read_text()
    worker = next(code for code in re.findall(r"```js\n(.*?)```", manual, re.DOTALL) if "respondWith" in code)
    files = {
        "index.html": "<body>",
        "prices": "private",
        "worker.js": f"const token = location.search.slice(1);\n{worker}",
    }
    publish(bed, centre, files)
    foreign.pages["/content/page/prices"] = "foreign"
    with chromium(bed.sandbox) as browser:
        run = browser.execute_script

        def read(url):
            return run("return fetch(arguments[0]).then(reply => reply.text(), error => error.name)", url)

        browser.get(f"http://127.0.0.1:{centre.http_port}/content/page/")
        register = "navigator.serviceWorker.register(`worker.js?${arguments[0]}`, {type: 'module'})"
        run(f"return {register}.then(() => navigator.serviceWorker.ready).then(String)", kiosk["Authorization"][7:])
        # From here on, only the worker's token opens the files.
        centre.stop()
        centre.options.append("--http-loopback=token")
        centre.start()
        eventually(lambda: centre.http("GET", "/content/page/", headers=kiosk)[0] == 200, "the page")
        browser.refresh()
        prices = browser.current_url + "prices"
        expect(read(prices) == "private", "the worker does not serve its own page")
        expect("unauthorised" in read("/v1/whoami"), "the worker lends its token to the API")
        expect(read(f"{foreign.origin}/content/page/prices") == "TypeError", "the worker answers for another origin")
        embed = "const frame = document.createElement('iframe'); frame.src = arguments[0]; document.body.append(frame);"
        run(embed + "return new Promise(done => { frame.onload = () => done(); })", foreign.origin)
        browser.switch_to.frame(0)
        expect(read("/content/page/prices") == "foreign", "the worker answers a frame of another origin")
        expect(read(prices) == "TypeError", "another origin reads a protected file")


CASES = [take_over_the_console_from_a_page, borrow_the_token_of_a_service_worker]
