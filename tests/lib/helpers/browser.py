"""Opens the console in a browser."""

import base64
import contextlib
import os
import pathlib
import shutil

import pytest

import api
import cluster as clusters

CHROMIUM = shutil.which("chromium")
DRIVER = shutil.which("chromedriver")
HOSTILE = ['<img src=x onerror="document.title=\'owned\'">', "</script><script>alert(1)</script>",
           "a\u202eb\n\tc", "&amp;\"'`${7*7}"]


@pytest.fixture(scope="module")
def browser():
    webdriver = pytest.importorskip("selenium.webdriver")
    options = webdriver.ChromeOptions()
    options.binary_location = CHROMIUM
    options.accept_insecure_certs = True  # it does not know the authority of the tests
    for argument in ("--headless=new", "--disable-gpu", "--disable-dev-shm-usage",
                     "--window-size=1300,1000",
                     f"--host-resolver-rules=MAP replica.example {api.HOST}"):
        options.add_argument(argument)
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")  # its sandbox refuses root
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    service = webdriver.chrome.service.Service(DRIVER, log_path=os.devnull)
    driver = webdriver.Chrome(service=service, options=options)
    yield driver
    driver.quit()


def text(page, identifier):
    return page.find_element("id", identifier).text


def rows(page, identifier):
    """Reads the whole table at once, because it changes all the time."""
    return page.execute_script(
        "return [...document.getElementById(arguments[0]).rows]"
        ".map(r => [...r.cells].map(c => c.textContent))", identifier)


@pytest.fixture
def page(browser):
    """The browser, which must have logged no error of a script by the end of the test."""
    yield browser
    browser.get("about:blank")
    assert [e for e in browser.get_log("browser") if e["source"] != "network"] == []


def look_at(browser, replica, address="#view=names"):
    browser.get("about:blank")  # another fragment alone would not load the page again
    browser.get(f"http://{api.HOST}:{replica.http_port}/{address}")
    return browser


def open_view(page, view):
    link = page.find_element("id", f"to-{view}")
    link.click()
    clusters.eventually("the view is open", lambda: link.get_attribute("aria-current") == "page")


def screenshot(page, name):
    """Saves a picture to the folder in CALLSIGN_SCREENSHOTS, if it is set."""
    folder = os.environ.get("CALLSIGN_SCREENSHOTS")
    if folder:
        size = page.execute_cdp_cmd("Page.getLayoutMetrics", {})["cssContentSize"]
        shot = page.execute_cdp_cmd("Page.captureScreenshot", {
            "captureBeyondViewport": True, "clip": {**size, "scale": 1}})
        pathlib.Path(folder, name).write_bytes(base64.b64decode(shot["data"]))


def shown_names(page):
    return [row[0] for row in rows(page, "entries")]


def await_text(page, identifier, part):
    clusters.eventually(f"{identifier} has {part}", lambda: part in text(page, identifier))


def check_fits(page, name):
    for device, width, height in ("desktop", 1200, 480), ("phone", 390, 844):
        page.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": True})
        try:
            screenshot(page, f"{name}-{device}.png")
            assert page.execute_script("return document.documentElement.scrollWidth") == width
        finally:
            page.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


@contextlib.contextmanager
def reloading(page):
    """Waits after the block until the page has loaded again."""
    def get_origin():
        return page.execute_script(
            "return document.readyState === 'complete' && performance.timeOrigin")

    before = clusters.eventually("the page is loaded", get_origin)
    yield
    clusters.eventually("the page has loaded again", lambda: get_origin() not in (False, before))


def sign_in(page, token):
    field = page.find_element("id", "token")
    clusters.eventually("the page asks for a token", field.is_displayed)
    field.clear()
    with reloading(page):
        field.send_keys(token, "\n")
