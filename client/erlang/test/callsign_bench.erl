%% Measures callsign and global through the same code. tests/bench/erlang.py runs it:
%%
%%     erl -run callsign_bench main RUNS MILLISECONDS NAMES PORT...
%%
%% Starts one node for each port, and prints a line "result JOB REGISTRY COUNT WALL_US CPU_US" for
%% each run. The controlling node is not distributed, so global does not have to lock it.
-module(callsign_bench).
-behaviour(gen_server).

-export([main/1, join/1, hold/2, measure/4, work/3]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(REGISTRIES, [callsign, global]).
-define(JOBS, [lookup_remote, lookup_local, register_one, register_all, start_one, start_all]).
-define(WORKERS_PER_NODE, 16).
-define(CALL_MS, 300000).

main(Arguments) ->
    [Runs, Ms, Count | Ports] = [list_to_integer(Argument) || Argument <- Arguments],
    Cookie = binary_to_list(binary:encode_hex(crypto:strong_rand_bytes(16))),
    {[First | Others] = Peers, Nodes} = lists:unzip([start_node(Port, Cookie) || Port <- Ports]),
    [call(Peer, join, [Nodes]) || Peer <- Peers],
    spread(names(lookup_local, Count), [First]),
    spread(names(lookup_remote, Count), Others),
    [
        print(Job, Registry, call(First, measure, [Job, Registry, Ms, Count]))
     || Job <- ?JOBS, Run <- lists:seq(1, Runs), Registry <- order(Run)
    ],
    halt().

order(Run) when Run rem 2 =:= 1 -> ?REGISTRIES;
order(_Run) -> lists:reverse(?REGISTRIES).

print(Job, Registry, {Count, WallUs, CpuUs}) ->
    io:format("result ~s ~s ~b ~b ~b~n", [Job, Registry, Count, WallUs, CpuUs]).

%% The node inherits ERL_FLAGS, and halts when its standard input is closed.
start_node(Port, Cookie) ->
    {ok, Peer, Node} = peer:start_link(#{
        name => "n" ++ integer_to_list(Port),
        host => "127.0.0.1",
        longnames => true,
        connection => standard_io,
        wait_boot => ?CALL_MS,
        args => ["-setcookie", Cookie, "-pa", directory(callsign), directory(?MODULE)]
    }),
    {Peer, Node}.

directory(Module) ->
    filename:dirname(code:which(Module)).

call(Peer, Function, Arguments) ->
    peer:call(Peer, ?MODULE, Function, Arguments, ?CALL_MS).

names(Job, Count) ->
    [{Job, Number} || Number <- lists:seq(1, Count)].

spread([], []) ->
    ok;
spread(Names, [Peer | Others] = Peers) ->
    {Share, Rest} = lists:split(length(Names) div length(Peers), Names),
    [call(Peer, hold, [Registry, Share]) || Registry <- ?REGISTRIES],
    spread(Rest, Others).

%% The functions below run on the measured nodes.

join(Nodes) ->
    {ok, _} = application:ensure_all_started(callsign),
    [true = net_kernel:connect_node(Node) || Node <- Nodes],
    ok = global:sync().

hold(Registry, Names) ->
    lists:foreach(fun(Name) -> add(register, Registry, Name) end, Names).

measure(register_one, Registry, Ms, _Count) ->
    measure_changes(register, Registry, Ms, [node()]);
measure(register_all, Registry, Ms, _Count) ->
    measure_changes(register, Registry, Ms, everywhere());
measure(start_one, Registry, Ms, _Count) ->
    measure_changes(start, Registry, Ms, [node()]);
measure(start_all, Registry, Ms, _Count) ->
    measure_changes(start, Registry, Ms, everywhere());
measure(Lookup, Registry, Ms, Count) ->
    Shuffled = lists:sort([{rand:uniform(), Name} || Name <- names(Lookup, Count)]),
    Names = [Name || {_, Name} <- Shuffled],
    Find = fun Registry:whereis_name/1,
    _Warming = look_up_until(Find, Names, now_us() + 100 * Ms, 0),
    {CpuMs, _} = statistics(runtime),
    {WallUs, Done} = timer:tc(fun() -> look_up_until(Find, Names, now_us() + 1000 * Ms, 0) end),
    {CpuMsAfter, _} = statistics(runtime),
    {Done, WallUs, 1000 * (CpuMsAfter - CpuMs)}.

everywhere() ->
    [Node || _ <- lists:seq(1, ?WORKERS_PER_NODE), Node <- [node() | nodes()]].

look_up_until(Find, Names, End, Done0) ->
    Done = look_up(Find, Names, Done0),
    case now_us() < End of
        true -> look_up_until(Find, Names, End, Done);
        false -> Done
    end.

look_up(_Find, [], Done) ->
    Done;
look_up(Find, [Name | Names], Done) ->
    true = is_pid(Find(Name)),
    look_up(Find, Names, Done + 1).

%% Only calls that return in time count. After a conflict, global sleeps for up to several seconds,
%% so to include the last calls would understate its rate.
measure_changes(Kind, Registry, Ms, Nodes) ->
    End = now_us() + 1000 * Ms,
    Requests = [erpc:send_request(Node, ?MODULE, work, [Kind, Registry, End]) || Node <- Nodes],
    Added = [erpc:receive_response(Request) || Request <- Requests],
    [exit(Pid, kill) || {_, Pid} <- lists:append(Added)],
    [await_free(Registry, lists:last(OfWorker)) || OfWorker <- Added],
    {lists:sum([length(OfWorker) - 1 || OfWorker <- Added]), 1000 * Ms, 0}.

work(Kind, Registry, End) ->
    Name = {node(), erlang:unique_integer([positive])},
    Pid = add(Kind, Registry, Name),
    case now_us() < End of
        true -> [{Name, Pid} | work(Kind, Registry, End)];
        false -> [{Name, Pid}]
    end.

add(register, Registry, Name) ->
    Pid = spawn(timer, sleep, [infinity]),
    yes = Registry:register_name(Name, Pid),
    Pid;
add(start, Registry, Name) ->
    {ok, Pid} = gen_server:start({via, Registry, Name}, ?MODULE, [], []),
    Pid.

%% Waits until another node sees that the name is free, so that releases do not slow the next run.
await_free(Registry, {Name, Pid} = Holder) ->
    [Observer | _] = [node() | nodes()] -- [node(Pid)],
    case erpc:call(Observer, Registry, whereis_name, [Name]) of
        undefined ->
            ok;
        Pid ->
            timer:sleep(10),
            await_free(Registry, Holder)
    end.

%% All nodes of one machine share this clock.
now_us() ->
    os:system_time(microsecond).

init([]) ->
    {ok, []}.

handle_call(_Request, _From, State) ->
    {reply, ok, State}.

handle_cast(_Message, State) ->
    {noreply, State}.
