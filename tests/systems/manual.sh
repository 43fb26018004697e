# shellcheck shell=bash
# Reads the commands that the manual shows.

# The Nth block of commands below a heading of a page.
block() { # PAGE HEADING N
    awk -v heading="## $2" -v wanted="$3" '
        /^## / { inside = $0 == heading }
        inside && /^```/ { open = !open; count += open; next }
        inside && open && count == wanted' "$1"
}
