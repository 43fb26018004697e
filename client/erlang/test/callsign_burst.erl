%% Simultaneous starts on demand, with the supervisors that the README shows for bursts.
%% tests/bench/erlang.py runs it:
%%
%%     erl -run callsign_burst main STARTS SUPERVISORS
%%
%% Prints "result WALL_US CPU_US", and fails unless each caller has got the holder of its name.
-module(callsign_burst).
-behaviour(supervisor).

-export([main/1, start_link/1, whereis_or_start/2, init/1]).

main(Arguments) ->
    [Count, Supervisors] = [list_to_integer(Argument) || Argument <- Arguments],
    {ok, _} = application:ensure_all_started(callsign),
    {ok, _} = start_link(Supervisors),
    Names = [{cart, Id} || Id <- lists:seq(1, Count)],
    {CpuMs, _} = statistics(runtime),
    {WallUs, Results} = timer:tc(fun() -> start_all(Names, Supervisors) end),
    {CpuMsAfter, _} = statistics(runtime),
    Holders = [{Name, {ok, callsign:whereis_name(Name)}} || Name <- Names],
    [] = Results -- Holders,
    io:format("result ~b ~b~n", [WallUs, 1000 * (CpuMsAfter - CpuMs)]),
    halt().

%% Takes the results as they arrive. In any other order, each receive would search the mailbox.
start_all(Names, Supervisors) ->
    Start = fun(Name) -> exit({Name, whereis_or_start(Name, Supervisors)}) end,
    Callers = [spawn_monitor(fun() -> Start(Name) end) || Name <- Names],
    [next_result() || _ <- Callers].

next_result() ->
    receive
        {'DOWN', _Monitor, process, _Caller, Result} -> Result
    end.

start_link(Supervisors) ->
    supervisor:start_link(?MODULE, {top, Supervisors}).

whereis_or_start(Name, Supervisors) ->
    callsign:whereis_or_start(Name, partition(erlang:phash2(Name, Supervisors)), [Name]).

init({top, Supervisors}) ->
    {ok, {#{}, [partition_spec(N) || N <- lists:seq(0, Supervisors - 1)]}};
init(partition) ->
    Child = #{id => child, start => {callsign_fixture, start_link, []}, restart => temporary},
    {ok, {#{strategy => simple_one_for_one}, [Child]}}.

partition_spec(N) ->
    Start = {supervisor, start_link, [{local, partition(N)}, ?MODULE, partition]},
    #{id => N, start => Start, type => supervisor}.

partition(N) ->
    list_to_atom("callsign_burst_" ++ integer_to_list(N)).
