%% test_projects.py adds counter.erl, rebar.config and sys.config from the README.
-module(demo).
-behaviour(application).
-behaviour(supervisor).

-export([main/0, start/2, stop/1, init/1]).

main() ->
    {ok, _} = application:ensure_all_started(demo, permanent),
    spawn(fun serve/0).

start(_Type, []) ->
    supervisor:start_link(?MODULE, []).

stop(_State) ->
    ok.

init([]) ->
    {ok, {#{}, [counter:child_spec()]}}.

serve() ->
    case io:get_line("") of
        "next\n" -> io:format("response: ~s~n", [next()]);
        eof -> halt()
    end,
    serve().

next() ->
    try {counter:next(), callsign:whereis_name(counter)} of
        {_Count, undefined} -> "";
        {Count, Pid} -> io_lib:format("~s ~b", [node(Pid), Count])
    catch
        exit:_ -> ""
    end.
