%% The command `watch' of callsign_driver. The client's only watch is the one that feeds its mirror,
%% so this traces the events that the mirror gets, and its restarts. For each line of input, it
%% prints the mirror.
-module(callsign_watch_driver).

-export([start/1]).

%% Must precede the start of the application.
start(Prefix) ->
    Tracer = spawn_link(fun() -> follow(Prefix, starting) end),
    {module, _} = code:ensure_loaded(callsign_mirror),
    1 = erlang:trace_pattern({callsign_mirror, apply_events, 1}, true, []),
    1 = erlang:trace_pattern({callsign_mirror, init, 1}, true, []),
    _ = erlang:trace(new_processes, true, [call, {tracer, Tracer}]),
    _ = spawn_link(fun print_copies/0),
    ok.

print_copies() ->
    case io:get_line("") of
        eof ->
            ok;
        _Line ->
            io:format("copy~ts~n", [[describe(Row) || Row <- ets:tab2list(callsign_mirror)]]),
            print_copies()
    end.

describe({Name, Node, _Pid}) ->
    [" ", Name, " ", integer_to_binary(Node)].

follow(Prefix, Phase) ->
    receive
        {trace, _Mirror, call, {callsign_mirror, init, _}} when Phase =:= starting ->
            follow(Prefix, listing);
        {trace, _Mirror, call, {callsign_mirror, init, _}} ->
            follow(Prefix, print(Prefix, #{<<"event">> => <<"reset">>}, Phase));
        {trace, _Stream, call, {callsign_mirror, apply_events, [Events]}} ->
            Print = fun(Event, Before) -> print(Prefix, Event, Before) end,
            follow(Prefix, lists:foldl(Print, Phase, Events))
    end.

print(_Prefix, #{<<"event">> := <<"synced">>}, listing) ->
    io:format("synced~n"),
    synced;
print(_Prefix, #{<<"event">> := <<"reset">>}, _Phase) ->
    io:format("reset~n"),
    listing;
print(Prefix, #{<<"event">> := Kind, <<"data">> := Data}, Phase) ->
    case callsign_codec:from_json(Data) of
        #{<<"name">> := <<Prefix:(byte_size(Prefix))/binary, _/binary>>} = Entry ->
            print_change(Kind, Entry);
        #{} ->
            ok
    end,
    Phase;
print(_Prefix, #{}, Phase) ->
    Phase.

print_change(<<"put">>, #{<<"name">> := Name, <<"revision">> := Revision} = Entry) ->
    #{<<"node_id">> := Node, <<"process_id">> := Process} = Entry,
    io:format("put ~ts ~b ~b ~b~n", [Name, Node, Process, Revision]);
print_change(<<"remove">>, #{<<"name">> := Name, <<"revision">> := Revision}) ->
    io:format("remove ~ts ~b~n", [Name, Revision]).
