-module(callsign_singleton_tests).

-include_lib("eunit/include/eunit.hrl").

-export([init/1, handle_call/3, terminate/2]).

-import(callsign_fixture, [ask/1, command/1, eventually/1, exit_reason/1, on/2, peer/1]).

singleton_test_() ->
    callsign_fixture:tests(#{restart_ms => 2000}, [
        fun nodes_take_over_in_order/0,
        fun a_takeover_does_not_depend_on_the_mirror/0,
        fun a_child_that_is_ignored_frees_the_name/0,
        fun a_standby_that_stops_leaves_the_queue/0,
        fun only_a_standby_sends_short_polls/0,
        fun a_lost_name_is_no_crash/0,
        fun a_child_may_have_another_name/0,
        fun only_the_child_may_take_the_name/0,
        fun it_can_be_called_after_its_start/0,
        fun its_start_outlasts_a_dead_holder/0,
        fun a_tree_is_killed_with_its_name/0,
        fun a_child_in_init_is_killed_with_the_name/0,
        fun shutdown_limits_an_init/0,
        fun shutdown_ends_an_init_that_does_not_trap_exits/0,
        fun a_child_that_ends_immediately_counts/0,
        fun a_child_that_awaits_its_name_is_killed_in_an_outage/0,
        fun unregistering_kills_the_tree_and_is_no_crash/0,
        fun a_child_that_unregisters_keeps_the_name_until_it_exits/0,
        fun a_failed_init_of_a_registered_child_counts/0,
        fun each_process_of_the_tree_writes_checkpoints/0,
        fun checkpoints_succeed_while_the_child_takes_the_name_over/0,
        fun a_checkpoint_outlasts_an_outage/0,
        fun a_checkpoint_after_a_loss_waits_for_the_kill/0,
        fun an_exit_because_of_an_outage_is_no_crash/0,
        fun its_child_is_found_through_the_supervisors/0,
        fun its_start_does_not_wait_for_an_unreachable_node_that_lives/0,
        fun its_start_outlasts_the_lease_of_a_dead_node/0,
        fun its_start_does_not_wait_for_a_paused_name/0,
        fun its_start_does_not_wait_on_a_drained_host/0,
        fun a_move_fails_if_the_successor_crashes_after_its_init/0,
        fun a_move_follows_the_holder_after_an_ignored_child/0,
        fun a_drain_follows_it_also_beyond_its_target/0,
        fun it_starts_during_an_outage/0
    ]).

nodes_take_over_in_order() ->
    Top = supervise(1, a),
    First = await_other(undefined),
    [{Second, SecondNode}, {_, ThirdNode}] = [standby(Tickets) || Tickets <- [2, 3]],
    Host = list_to_binary(net_adm:localhost()),
    ?assertEqual([Host, Host, Host], listed_hosts()),
    exit(First, kill),
    Restarted = await_other(First),
    ?assertEqual(node(), node(Restarted)),
    exit(Restarted, kill),
    ?assertEqual(shutdown, exit_reason(Top)),
    Successor = await_other(Restarted),
    ?assertEqual(SecondNode, node(Successor)),
    on(Second, fun() -> application:stop(callsign) end),
    ?assertEqual(ThirdNode, node(await_other(Successor))).

a_takeover_does_not_depend_on_the_mirror() ->
    callsign_fixture:restart(#{max_age_ms => 3000}),
    {Peer, _} = standby(1),
    First = await_other(undefined),
    supervise(0, a),
    eventually(fun() -> callsign:whereis_name(a) =:= callsign_table:find(a) end),
    ok = sys:suspend(callsign_mirror),
    on(Peer, fun() -> application:stop(callsign) end),
    ?assertEqual(node(), node(await_other(First))).

a_child_that_is_ignored_frees_the_name() ->
    Test = self(),
    Start = fun() -> Test ! ignore end,
    {ok, Pid} = callsign_singleton:start_link(a, #{start => {erlang, apply, [Start, []]}}),
    receive
        ignore -> eventually(fun() -> command("list $E") =:= "done\n" end)
    end,
    ?assert(is_process_alive(Pid)).

a_standby_that_stops_leaves_the_queue() ->
    command("put $E :a 5 6"),
    Top = supervise(0, a),
    await_tickets(2),
    ok = gen_server:stop(Top),
    await_tickets(0).

only_a_standby_sends_short_polls() ->
    1 = erlang:trace_pattern({callsign_request, start, 2}, true),
    1 = erlang:trace(whereis(callsign_lease), true, [call]),
    command("put $E :a 5 6"),
    supervise(0, a),
    await_poll(2000),
    command("remove $E :a"),
    await_poll(10000).

%% Discards the polls before it.
await_poll(WaitMs) ->
    eventually(fun() ->
        receive
            {trace, _, call, {_, start, [_, #{wait_ms := Ms}]}} -> Ms =:= WaitMs
        after 0 -> false
        end
    end).

a_lost_name_is_no_crash() ->
    Top = supervise(0, a),
    First = await_other(undefined),
    command("remove $E :a"),
    Second = await_other(First),
    link(Second),
    ok = gen_server:stop(Top),
    ?assertEqual(shutdown, exit_reason(Second)).

it_starts_during_an_outage() ->
    command("sandbox kill 1"),
    callsign_fixture:restart(#{}),
    supervise(0, a),
    command("sandbox heal"),
    ?assertEqual(node(), node(await_other(undefined))).

a_child_may_have_another_name() ->
    Top = supervise(0, b),
    First = callsign:whereis_name(a),
    ?assertEqual(First, callsign:whereis_name(b)),
    command("remove $E :b"),
    await_other(First),
    ok = gen_server:stop(Top).

only_the_child_may_take_the_name() ->
    Inner = #{id => a, start => {callsign_fixture, start_link, [a]}},
    {ok, Pid} = callsign_singleton:start_link(a, tree([Inner])),
    ?assertEqual({not_registered, a}, exit_reason(Pid)),
    ?assertEqual(undefined, callsign:whereis_name(a)).

it_can_be_called_after_its_start() ->
    Start = fun() ->
        unlink(top(tree([]))),
        {supervisor:which_children({via, callsign, a}), callsign:whereis_name(a)}
    end,
    Test = self(),
    Peers = [peer(#{}), peer(#{})],
    [spawn_link(fun() -> Test ! {result, on(Peer, Start)} end) || Peer <- Peers],
    ?assertMatch([{[], Pid}, {[], Pid}], [next(result), next(result)]).

its_start_outlasts_a_dead_holder() ->
    [Former, Next] = [peer(#{restart_ms => 300}), peer(#{})],
    on(Former, fun() -> gen_server:stop(top(tree([]))) end),
    Start = fun() ->
        unlink(top(tree([]))),
        supervisor:which_children({via, callsign, a})
    end,
    ?assertEqual([], on(Next, Start)).

a_tree_is_killed_with_its_name() ->
    Top = top(tree([tree([worker(ready)])])),
    {First, Token} = next(began),
    Root = callsign:whereis_name(a),
    ?assertEqual(Token, gen_server:call(First, token)),
    ?assertExit({callsign, not_holder}, callsign:token(a)),
    Bystander = callsign_fixture:holder(b),
    ok = gen_server:call(First, {link, Bystander}),
    command("remove $E :a"),
    ?assertEqual(killed, exit_reason(First)),
    ?assertEqual(removed, callsign:why_killed(Root)),
    {Second, Higher} = next(began),
    ?assert(Higher > Token),
    ?assert(is_process_alive(Bystander)),
    ok = application:stop(callsign),
    ?assertNot(is_process_alive(Second)),
    ok = gen_server:stop(Top).

a_child_in_init_is_killed_with_the_name() ->
    Top = top_in_background(tree([worker(blocked)])),
    {First, _} = next(began),
    command("remove $E :a"),
    ?assertEqual(killed, exit_reason(First)),
    next(began),
    ?assert(is_process_alive(Top)).

a_child_that_awaits_its_name_is_killed_in_an_outage() ->
    callsign_fixture:restart(#{ttl_ms => 3000, timeout_ms => 600000}),
    top_in_background(worker(blocked)),
    {Child, _} = next(began),
    command("sandbox kill 1"),
    Child ! continue,
    ?assertEqual(killed, exit_reason(Child)).

shutdown_limits_an_init() ->
    Top = top_in_background((tree([worker(blocked)]))#{shutdown => 50}),
    {Child, _} = next(began),
    ok = gen_server:stop(Top, shutdown, 30000),
    ?assertNot(is_process_alive(Child)).

shutdown_ends_an_init_that_does_not_trap_exits() ->
    Top = top_in_background((worker(interruptible))#{shutdown => infinity}),
    {Child, _} = next(began),
    exit(Top, shutdown),
    ?assertEqual(shutdown, exit_reason(Child)),
    ?assertEqual(shutdown, exit_reason(Top)).

a_child_that_ends_immediately_counts() ->
    Start = fun() -> {ok, spawn_link(erlang, exit, [on_purpose])} end,
    {ok, Pid} = callsign_singleton:start_link(a, #{start => {erlang, apply, [Start, []]}}),
    ?assertEqual(on_purpose, exit_reason(Pid)).

unregistering_kills_the_tree_and_is_no_crash() ->
    top(tree([worker(ready)])),
    {First, Token} = next(began),
    Root = callsign:whereis_name(a),
    ok = callsign:unregister_name(a),
    ?assertNot(is_process_alive(First)),
    ?assertEqual(removed, callsign:why_killed(Root)),
    ?assertMatch({_, Higher} when Higher > Token, next(began)).

a_child_that_unregisters_keeps_the_name_until_it_exits() ->
    callsign_fixture:restart(#{restart_ms => 600000}),
    top((runner())#{restart => transient}),
    Child = whereis(runner),
    ok = run(fun() -> callsign:unregister_name(a) end),
    ?assertEqual(Child, callsign:whereis_name(a)),
    ok = gen_server:stop(Child),
    await_tickets(0).

a_failed_init_of_a_registered_child_counts() ->
    Start = {gen_server, start_link, [{via, callsign, a}, callsign_fixture, failure, []]},
    {ok, Pid} = callsign_singleton:start_link(a, #{start => Start}),
    ?assertEqual(on_purpose, exit_reason(Pid)).

each_process_of_the_tree_writes_checkpoints() ->
    lists:foreach(
        fun({Child, Data}) ->
            Top = top(Child),
            ok = run(fun() -> callsign:checkpoint(a, Data) end),
            ?assertMatch({ok, Data, _}, callsign:get_value(a)),
            ok = gen_server:stop(Top)
        end,
        [{runner(), <<"child">>}, {tree([tree([runner()])]), <<"leaf">>}]
    ).

checkpoints_succeed_while_the_child_takes_the_name_over() ->
    Test = self(),
    Work = fun() ->
        [ok = callsign:checkpoint(a, <<N>>) || N <- lists:seq(1, 20)],
        Test ! {stored, callsign:get_value(a)},
        timer:sleep(infinity)
    end,
    top(#{id => a, start => {erlang, apply, [fun() -> {ok, spawn_link(Work)} end, []]}}),
    ?assertMatch({ok, <<20>>, _}, next(stored)).

a_checkpoint_outlasts_an_outage() ->
    top(tree([runner()])),
    command("sandbox pause 1"),
    callsign_fixture:set_timeout(200),
    Request = begin_failing_checkpoint(),
    callsign_fixture:set_timeout(30000),
    command("sandbox heal"),
    ?assertEqual({reply, ok}, gen_server:receive_response(Request, 30000)),
    ?assertMatch({ok, <<"late">>, _}, callsign:get_value(a)).

a_checkpoint_after_a_loss_waits_for_the_kill() ->
    top(tree([runner()])),
    First = callsign:whereis_name(a),
    ok = sys:suspend(callsign_lease),
    command("remove $E :a"),
    Request = begin_failing_checkpoint(),
    ok = sys:resume(callsign_lease),
    {error, {Reason, _}} = gen_server:receive_response(Request, 30000),
    %% The supervisor of the tree may react to the end of its parent before it is killed itself.
    ?assert(lists:member(Reason, [killed, shutdown])),
    await_other(First),
    ?assertEqual(not_found, callsign:get_value(a)).

an_exit_because_of_an_outage_is_no_crash() ->
    Top = top(runner()),
    First = whereis(runner),
    command("sandbox pause 1"),
    callsign_fixture:set_timeout(200),
    ?assertExit({{callsign, _}, _}, run(fun() -> callsign:set_value(b, "", #{if_held => a}) end)),
    callsign_fixture:set_timeout(30000),
    command("sandbox heal"),
    await_other(First),
    ok = gen_server:stop(Top).

its_child_is_found_through_the_supervisors() ->
    #{start := Start} = runner(),
    Top = top({a, Start, permanent, 5000, worker, [?MODULE]}),
    First = whereis(runner),
    [{a, Singleton, supervisor, _}] = supervisor:which_children(Top),
    ?assertEqual([{a, First, worker, [?MODULE]}], supervisor:which_children(Singleton)),
    ?assertEqual({error, running}, supervisor:restart_child(Singleton, a)),
    ok = supervisor:terminate_child(Singleton, a),
    ?assertNot(is_process_alive(First)),
    Counts = [{specs, 1}, {active, 0}, {supervisors, 0}, {workers, 1}],
    ?assertEqual(Counts, supervisor:count_children(Singleton)),
    {ok, _} = supervisor:restart_child(Singleton, a),
    Children = [{a, await_other(First), worker, [?MODULE]}],
    eventually(fun() -> supervisor:which_children(Singleton) =:= Children end).

%% The limit of the start is beyond that of the test.
its_start_does_not_wait_for_an_unreachable_node_that_lives() ->
    [Holder, Other] = [peer(#{ttl_ms => 10000}), peer(#{timeout_ms => 600000})],
    on(Holder, fun() -> unlink(top(runner())) end),
    Start = fun() ->
        erlang:set_cookie(list_to_atom(lists:concat([erlang:get_cookie(), other]))),
        unlink(top(runner())),
        {nodes(), whereis(runner)}
    end,
    ?assertEqual({[], undefined}, on(Other, Start)).

%% The limit of the start is beyond that of the test.
its_start_does_not_wait_for_a_paused_name() ->
    callsign_fixture:set_timeout(600000),
    command("pause --force $E :a"),
    supervise(0, a),
    ?assertEqual(undefined, callsign:whereis_name(a)),
    command("resume $E :a"),
    ?assertEqual(node(), node(await_other(undefined))).

%% The command would refuse the drain, because of the singletons of earlier tests.
its_start_does_not_wait_on_a_drained_host() ->
    Host = callsign_codec:holder_host(),
    Body = #{host => Host, ttl_ms => 60000},
    callsign_fixture:set_timeout(600000),
    ask(#{method => "POST", target => "/api/drains", body => Body, expect => <<"drain">>}),
    supervise(0, a),
    Child = callsign:whereis_name(a),
    command(["undrain ", binary_to_list(Host)]),
    ?assertEqual(undefined, Child),
    ?assertEqual(node(), node(await_other(undefined))).

%% The child stands for one that connects to its database in handle_continue/2.
a_move_fails_if_the_successor_crashes_after_its_init() ->
    callsign_fixture:restart(#{restart_ms => 200}),
    standby(1),
    await_other(undefined),
    Work = fun() ->
        timer:exit_after(100, no_database),
        timer:sleep(infinity)
    end,
    Start = fun() -> {ok, spawn_link(Work)} end,
    top(#{id => a, start => {erlang, apply, [Start, []]}}),
    await_tickets(2),
    Output = command("move $E :a 2>&1; [ $? = 3 ]"),
    ?assertNotEqual(nomatch, string:find(Output, "no_database")).

a_move_follows_the_holder_after_an_ignored_child() ->
    standby(1),
    await_other(undefined),
    top(#{id => a, start => {erlang, apply, [fun() -> ignore end, []]}}),
    await_tickets(2),
    {_, Third} = standby(3),
    command("move $E :a"),
    ?assertEqual(Third, node(await_other(undefined))).

a_drain_follows_it_also_beyond_its_target() ->
    standby_on("drained"),
    top(#{id => a, start => {erlang, apply, [fun() -> ignore end, []]}}),
    await_tickets(2),
    Third = standby_on("third"),
    await_standbys(2),
    command(["drain drained --to ", binary_to_list(callsign_codec:holder_host())]),
    command("undrain drained"),
    ?assertEqual(on(Third, fun erlang:node/0), node(await_other(undefined))).

standby_on(Host) ->
    Peer = peer(#{}),
    on(Peer, fun() ->
        os:putenv("CALLSIGN_HOLDER_HOST", Host),
        callsign_fixture:restart(#{}),
        unlink(supervise(0, a))
    end),
    Peer.

await_standbys(Count) ->
    eventually(fun() ->
        Parts = string:split(command("ps $E --json"), "connected", all),
        length(Parts) =:= Count + 1
    end).

its_start_outlasts_the_lease_of_a_dead_node() ->
    [Former, Next] = [peer(#{ttl_ms => 4000}), peer(#{})],
    on(Former, fun() -> unlink(top(runner())) end),
    peer:cast(Former, erlang, halt, []),
    ?assertNotEqual(still_running, exit_reason(Former)),
    Start = fun() ->
        unlink(top(runner())),
        is_pid(whereis(runner))
    end,
    ?assert(on(Next, Start)).

%% It has a local name, is linked to the test, and never finishes terminate/2.
worker(Mode) ->
    #{id => a, start => {gen_server, start_link, [{local, ?MODULE}, ?MODULE, {self(), Mode}, []]}}.

%% It has a local name, and calls the funs of run/1.
runner() ->
    Start = {gen_server, start_link, [{local, runner}, ?MODULE, runner, []]},
    #{id => a, start => Start, modules => [?MODULE]}.

run(Fun) ->
    gen_server:call(runner, {run, Fun}, 30000).

%% Returns when the first attempt has failed.
begin_failing_checkpoint() ->
    1 = erlang:trace(whereis(runner), true, ['receive']),
    Request = gen_server:send_request(runner, {run, fun() -> callsign:checkpoint(a, "late") end}),
    receive
        {trace, _, 'receive', {_Tag, {error, _}}} -> Request
    after 30000 -> error(no_failure)
    end.

init(runner) ->
    {ok, runner};
init({Test, Mode}) ->
    process_flag(trap_exit, Mode =/= interruptible),
    link(Test),
    Test ! {began, {self(), callsign:token(a)}},
    case Mode of
        ready ->
            {ok, none};
        _ ->
            receive
                continue -> {ok, none}
            end
    end.

handle_call(token, _From, State) ->
    {reply, callsign:token(a), State};
handle_call({run, Fun}, _From, State) ->
    {reply, Fun(), State};
handle_call({link, Pid}, _From, State) ->
    link(Pid),
    {reply, ok, State}.

terminate(_Reason, runner) ->
    ok;
terminate(_Reason, _State) ->
    timer:sleep(infinity).

next(Tag) ->
    receive
        {Tag, Value} -> Value
    after 30000 -> error({no_message, Tag})
    end.

tree(Children) ->
    Start = {supervisor, start_link, [callsign_fixture, {supervisor, 0, Children}]},
    #{id => a, start => Start, type => supervisor}.

top(Child) ->
    Children = [callsign:singleton(a, Child)],
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, 0, Children}),
    Top.

top_in_background(Child) ->
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, 0, []}),
    spawn(supervisor, start_child, [Top, callsign:singleton(a, Child)]),
    Top.

spec(ChildName) ->
    callsign:singleton(a, #{id => a, start => {callsign_fixture, start_link, [ChildName]}}).

supervise(Intensity, ChildName) ->
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, Intensity, [spec(ChildName)]}),
    Top.

%% Returns when the name has this many tickets.
standby(Tickets) ->
    Peer = peer(#{}),
    on(Peer, fun() -> unlink(supervise(0, a)) end),
    await_tickets(Tickets),
    {Peer, on(Peer, fun erlang:node/0)}.

await_tickets(Tickets) ->
    Target = ["/api/locks?name=:a&env_id=", integer_to_list(callsign_config:get(env_id))],
    Request = #{target => Target, expect => <<"locks">>},
    eventually(fun() -> length(map_get(<<"locks">>, ask(Request))) =:= Tickets end).

%% The hosts of the holder and the standbys, as an operator sees them.
listed_hosts() ->
    Target = ["/api/singletons?name=:a&env_id=", integer_to_list(callsign_config:get(env_id))],
    #{<<"singletons">> := [Singleton]} = ask(#{target => Target, expect => <<"singletons">>}),
    #{<<"holder">> := Holder, <<"standbys">> := Standbys} = Singleton,
    [map_get(<<"host">>, Candidate) || Candidate <- [Holder | Standbys]].

await_other(Former) ->
    eventually(fun() -> not lists:member(callsign:whereis_name(a), [undefined, Former]) end),
    callsign:whereis_name(a).
