%% A node of tests/erlang/test_rounds.py. It runs the singleton under a default supervisor, and
%% takes commands from standard input, which also works during a netsplit.
-module(callsign_round_node).
-behaviour(supervisor).

-export([main/0, init/1]).

main() ->
    {ok, _} = application:ensure_all_started(callsign),
    {ok, _} = supervisor:start_link({local, ?MODULE}, ?MODULE, []),
    monitor_tree(callsign_sup),
    monitor_tree(?MODULE),
    serve().

init([]) ->
    Worker = #{id => worker, start => {callsign_round_worker, start_link, []}},
    {ok, {#{}, [callsign:singleton(worker, Worker)]}}.

monitor_tree(Supervisor) ->
    lists:foreach(fun monitor_child/1, supervisor:which_children(Supervisor)).

monitor_child({_Id, Pid, supervisor, _}) -> monitor_tree(Pid);
monitor_child({Id, Pid, worker, _}) -> monitor(process, Pid, [{tag, {down, Id}}]).

serve() ->
    case io:get_line("") of
        eof ->
            halt();
        Line ->
            Words = run([list_to_atom(Word) || Word <- string:lexemes(Line, " \n")]),
            io:format("response: ~s~n", [lists:concat(lists:join(" ", Words))]),
            serve()
    end.

run([call]) ->
    try gen_server:call({via, callsign, worker}, token) of
        {Node, Token} -> [Node, Token]
    catch
        exit:_ -> []
    end;
run([workers]) ->
    Start = {callsign_round_worker, init, 1},
    [pid_to_list(Pid) || Pid <- processes(), proc_lib:translate_initial_call(Pid) =:= Start];
run([crashes]) ->
    {messages, Messages} = process_info(self(), messages),
    [Id || {{down, Id}, _, process, _, Reason} <- Messages, Reason =/= shutdown];
run([checking, IsChecking]) ->
    [callsign_round_worker:set_checking(IsChecking)];
run([restart]) ->
    ok = supervisor:terminate_child(?MODULE, worker),
    {ok, _} = supervisor:restart_child(?MODULE, worker),
    [monitor_tree(?MODULE)];
run([split, Node]) ->
    erlang:set_cookie(Node, binary_to_atom(binary:encode_hex(crypto:strong_rand_bytes(16)))),
    disconnect_node(Node),
    [net_adm:ping(Node)];
run([join, Node]) ->
    [erlang:set_cookie(Node, erlang:get_cookie())].
