#!/usr/bin/env escript
%% What Erlang needs for the same look-ups: mirror.escript NAMES SECONDS
%%
%% Prints the look-ups a second of one process in an ETS table, as JSON.
-mode(compile).

main([Names, Seconds]) ->
    Count = list_to_integer(Names),
    Ms = list_to_integer(Seconds) * 1000,
    Keys = shuffled(Count),
    Table = ets:new(names, [set, public, {read_concurrency, true}]),
    lists:foreach(fun(Key) -> true = ets:insert(Table, {Key, 3, 42, 1}) end, Keys),
    Ets = rate(fun() -> ets_pass(Table, Keys) end, Count, Ms),
    io:format("{\"ets_rate\":~w}~n", [round(Ets)]).

shuffled(Count) ->
    Names = [{rand:uniform(), name(I)} || I <- lists:seq(1, Count)],
    [Name || {_, Name} <- lists:sort(Names)].

name(I) ->
    iolist_to_binary(io_lib:format("my_app::Counter/session/~12..0b", [I])).

ets_pass(Table, [Key | Others]) ->
    [{_, _, _, _}] = ets:lookup(Table, Key),
    ets_pass(Table, Others);
ets_pass(_, []) ->
    ok.

%% Passes are repeated for Ms milliseconds.
rate(Pass, Count, Ms) ->
    rate(Pass, Count, Ms * 1000000, erlang:monotonic_time(nanosecond), 1).

rate(Pass, Count, Ns, Began, Passes) ->
    Pass(),
    case erlang:monotonic_time(nanosecond) - Began of
        Took when Took < Ns -> rate(Pass, Count, Ns, Began, Passes + 1);
        Took -> Count * Passes * 1.0e9 / Took
    end.
