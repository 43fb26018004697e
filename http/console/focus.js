// Keeps the keyboard's place in tables, whose rows change and whose elements are reused for other rows.

let present = location.hash;
let left; // the address of a name or value that was just left, until its link has the focus again

const linksTo = (body, href) => [...body.querySelectorAll("a")].filter((a) => a.getAttribute("href") === href);
const titleOfRow = (link) => link.closest("tr").cells[0].textContent;

// 0 for a list. A value may be open within the view of a name.
function depthOf(hash) {
  const query = new URLSearchParams(hash.slice(1));
  return query.has("key") ? 2 : Number(query.has("name"));
}

// Call it after each change of the address, before any table is filled.
export function noteNavigation() {
  left = depthOf(location.hash) < depthOf(present) ? present : undefined;
  present = location.hash;
}

// Focusing also scrolls to the row. It has no effect while the table is hidden.
function returnToRow(body) {
  const [link] = left === undefined ? [] : linksTo(body, left);
  link?.focus();
  if (link === document.activeElement) {
    left = undefined;
  }
}

// Calls change(), which rewrites the table body. The focus follows its link; if that is gone, it
// stays at its position, so that Tab continues from there.
export function keepFocus(body, change) {
  const focused = document.activeElement;
  if (!body.contains(focused)) {
    change();
    returnToRow(body);
    return;
  }
  const [href, title] = [focused.getAttribute("href"), titleOfRow(focused)];
  const position = [...body.querySelectorAll("a")].indexOf(focused);
  change();
  if (!focused.isConnected || titleOfRow(focused) !== title) {
    const [all, equal] = [[...body.querySelectorAll("a")], linksTo(body, href)];
    const link = equal.find((a) => titleOfRow(a) === title) ?? equal[0] ?? all[position] ?? all.at(-1);
    link?.focus({preventScroll: true});
  }
  returnToRow(body);
}

// A row that arrives late must not take the focus from a user who has moved on.
for (const type of ["keydown", "pointerdown", "submit"]) {
  window.addEventListener(type, () => {
    left = undefined;
  });
}
