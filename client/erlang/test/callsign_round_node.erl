%% A node of tests/erlang/test_rounds.py. It takes commands from standard input, which also works
%% during a netsplit, and runs a callsign_round_worker in each of these ways:
%%   worker    a singleton that registers itself
%%   plain     a singleton that does not
%%   tree      below a supervisor that is a singleton; neither registers itself
%%   linked    an ordinary child, for which the other nodes link to the pid in already_started
%%   demanded  a process that all nodes keep asking for
-module(callsign_round_node).
-behaviour(supervisor).

-export([main/0, start_or_link/0, init/1]).

-define(PAUSE_MS, 100).

main() ->
    {ok, _} = application:ensure_all_started(callsign),
    {ok, _} = supervisor:start_link({local, ?MODULE}, ?MODULE, singletons),
    {ok, Pool} = supervisor:start_link(?MODULE, empty),
    {ok, Linker} = supervisor:start_link(?MODULE, empty),
    %% If one of the supervisors ends, so does the node.
    spawn_link(fun() -> add_linked(Linker) end),
    spawn_link(fun() -> demand(Pool) end),
    monitor_tree(callsign_sup),
    monitor_tree(?MODULE),
    serve().

init(singletons) ->
    Tree = #{id => tree, start => {supervisor, start_link, [?MODULE, tree]}, type => supervisor},
    Specs = [spec(worker), spec(plain), Tree],
    {ok, {#{intensity => 0}, [callsign:singleton(Id, Spec) || #{id := Id} = Spec <- Specs]}};
init(tree) ->
    {ok, {#{intensity => 0}, [spec(tree)]}};
%% As with the defaults, the period is half a lease. It may include the faults of two rounds.
init(empty) ->
    {ok, {#{intensity => 5, period => 1}, []}}.

spec(Name) ->
    #{id => Name, start => {callsign_round_worker, start_link, [Name]}}.

%% The node may start during an outage.
add_linked(Supervisor) ->
    Spec = #{id => linked, start => {?MODULE, start_or_link, []}},
    case supervisor:start_child(Supervisor, Spec) of
        {ok, _} ->
            ok;
        {error, _} ->
            timer:sleep(?PAUSE_MS),
            add_linked(Supervisor)
    end.

start_or_link() ->
    callsign_fixture:link_if_taken(callsign_round_worker:start_link(linked)).

demand(Pool) ->
    try
        callsign:whereis_or_start(demanded, Pool, (spec(demanded))#{restart => temporary})
    catch
        exit:{callsign, _} -> ok
    end,
    timer:sleep(?PAUSE_MS),
    demand(Pool).

monitor_tree(Supervisor) ->
    lists:foreach(fun monitor_child/1, supervisor:which_children(Supervisor)).

%% The children of a singleton end with its name.
monitor_child({_Id, Pid, supervisor, [supervisor]}) -> monitor_tree(Pid);
monitor_child({Id, Pid, _Type, _Modules}) -> monitor(process, Pid, [{tag, {down, Id}}]).

serve() ->
    case io:get_line("") of
        eof ->
            halt();
        Line ->
            Words = run([list_to_atom(Word) || Word <- string:lexemes(Line, " \n")]),
            io:format("response: ~s~n", [lists:concat(lists:join(" ", Words))]),
            serve()
    end.

run([call, Name]) ->
    try gen_server:call(address(Name), token) of
        {Node, Token} -> [Node, Token]
    catch
        exit:_ -> []
    end;
run([workers]) ->
    of_workers(name);
run([stopping]) ->
    of_workers(stopping);
run([lingering, IsLingering]) ->
    [callsign_round_worker:set_lingering(IsLingering)];
run([crashes]) ->
    {messages, Messages} = process_info(self(), messages),
    [Id || {{down, Id}, _, process, _, Reason} <- Messages, Reason =/= shutdown];
run([checking, IsChecking]) ->
    [callsign_round_worker:set_checking(IsChecking)];
run([restart, Name]) ->
    ok = supervisor:terminate_child(?MODULE, Name),
    {ok, _} = supervisor:restart_child(?MODULE, Name),
    [monitor_tree(?MODULE)];
run([split, Node]) ->
    erlang:set_cookie(Node, binary_to_atom(binary:encode_hex(crypto:strong_rand_bytes(16)))),
    disconnect_node(Node),
    [net_adm:ping(Node)];
run([join, Node]) ->
    [erlang:set_cookie(Node, erlang:get_cookie())].

of_workers(Key) ->
    Start = {callsign_round_worker, init, 1},
    Workers = [Pid || Pid <- processes(), proc_lib:translate_initial_call(Pid) =:= Start],
    Dictionaries = [process_info(Pid, dictionary) || Pid <- Workers],
    [Value || {dictionary, Pairs} <- Dictionaries, Value <- proplists:get_all_values(Key, Pairs)].

address(tree) ->
    case callsign:whereis_name(tree) of
        undefined -> exit(noproc);
        Supervisor -> {tree, node(Supervisor)}
    end;
address(Name) ->
    {via, callsign, Name}.
