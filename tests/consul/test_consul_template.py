"""consul-template, with its default settings, follows keys, nodes and services."""

from consul_host import soon

TEMPLATE = """\
datacenters:{{range datacenters}} {{.}}{{end}}
nodes:{{range nodes}} {{.Node}}{{end}}
here:{{with node}} {{.Node.Node}}{{range .Services}} {{.ID}}{{end}}{{end}}
services:{{range services}} {{.Name}}{{.Tags}}{{end}}
passing:{{range service "blue.web@dc1"}} {{.Port}}{{end}}
all:{{range service "web|any"}} {{.Port}}={{.Status}}{{end}}
key: {{keyOrDefault "app/colour" "none"}}
tree:{{range tree "app"}} {{.Key}}={{.Value}}{{end}}
"""


def test_a_file_follows_the_catalog_and_keys(sandbox, host, local, first):
    def expect(*lines):
        soon(f"it renders {lines}", lambda: set(lines) <= set(host.read("out.log").splitlines()))

    for port, gateway in enumerate([local, first], 81):
        gateway.put("agent/service/register",
                    {"ID": f"web{port}", "Name": "web", "Tags": ["blue"], "Port": port,
                     "Check": {"TTL": "1h", "Status": "passing"}})
    host.write("in.tpl", TEMPLATE)
    host.start("template", "consul-template", "-template", "in.tpl:out.log")
    expect("datacenters: dc1", "passing: 81 82", "key: none", "tree:")
    expect("nodes: gateway-8500 gateway-8501", "here: gateway-8500 web81", "services: web[blue]")

    sandbox("kill", "leader")
    first.put("kv/app/colour", "red")
    first.put("agent/service/maintenance/web82?enable=true")
    expect("key: red", "tree: colour=red", "passing: 81", "all: 81=passing 82=maintenance")
    first.put("agent/service/maintenance/web82?enable=false")
    expect("passing: 81 82")

    first.kill()
    expect("passing: 81", "all: 81=passing 82=critical")
