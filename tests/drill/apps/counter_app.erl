%% The application and supervisor that a user adds to the counter of client/erlang/README.md.
-module(counter_app).
-export([main/0, start/2, stop/1, init/1]).

main() ->
    Keys = [{mod, {?MODULE, []}}, {applications, [callsign]}],
    ok = application:load({application, counter, Keys}),
    {ok, _} = application:ensure_all_started(counter, permanent).

start(_Type, _Arguments) -> supervisor:start_link(?MODULE, []).

stop(_State) -> ok.

init([]) -> {ok, {#{}, [counter:child_spec()]}}.
