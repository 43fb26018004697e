%% A node of tests/erlang/test_moves.py. Its callers ask a counter for numbers without a pause.
%% The commands on standard input are `highest', and `finish', which returns all their numbers.
-module(callsign_load_node).

-export([main/1]).

-define(CALLERS, 4).
-define(RETRY_MS, 5).

main(Next) ->
    Numbers = ets:new(?MODULE, [duplicate_bag, public]),
    Highest = atomics:new(1, []),
    Call = fun() -> call(Next, Numbers, Highest) end,
    serve([spawn_monitor(Call) || _ <- lists:seq(1, ?CALLERS)], Numbers, Highest).

call(Next, Numbers, Highest) ->
    try Next() of
        Number ->
            ets:insert(Numbers, {Number}),
            atomics:put(Highest, 1, Number)
    catch
        exit:_ -> timer:sleep(?RETRY_MS)
    end,
    receive
        finish -> ok
    after 0 -> call(Next, Numbers, Highest)
    end.

serve(Callers, Numbers, Highest) ->
    case io:get_line("") of
        eof ->
            halt();
        Line ->
            Results = run(string:trim(unicode:characters_to_list(Line)), Callers, Numbers, Highest),
            io:format("response: ~s~n", [lists:join(" ", [integer_to_list(N) || N <- Results])]),
            serve(Callers, Numbers, Highest)
    end.

run("highest", _Callers, _Numbers, Highest) ->
    [atomics:get(Highest, 1)];
run("finish", Callers, Numbers, _Highest) ->
    lists:foreach(fun finish/1, Callers),
    [Number || {Number} <- ets:tab2list(Numbers)].

finish({Caller, Monitor}) ->
    Caller ! finish,
    receive
        {'DOWN', Monitor, process, Caller, normal} -> ok
    end.
