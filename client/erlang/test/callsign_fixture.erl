%% What the EUnit tests share. They run inside `callsign sandbox run'.
-module(callsign_fixture).

-export([tests/2, restart/1, command/1, ask/1, eventually/1, exit_reason/1, peer/1, on/2]).
-export([set_timeout/1, concurrently/2, await_memory/2, link_if_taken/1]).
-export([holder/1, start_link/1, init/1, handle_call/3]).

-define(WAIT_MS, 30000).

%% Each test gets a new application with an empty environment, and a process that traps exits.
tests(Settings, Tests) ->
    [{title(Test), {spawn, {timeout, 300, fun() -> run(Settings, Test) end}}} || Test <- Tests].

title(Test) ->
    {name, Name} = erlang:fun_info(Test, name),
    atom_to_list(Name).

run(Settings, Test) ->
    process_flag(trap_exit, true),
    Env = 1 + erlang:unique_integer([positive, monotonic]),
    Defaults = #{env_id => Env, ttl_ms => 60000, timeout_ms => ?WAIT_MS, restart_ms => 0},
    restart(maps:merge(Defaults#{max_age_ms => 1000, mode => cluster}, Settings)),
    try
        Test()
    after
        os:cmd("callsign sandbox heal"),
        application:stop(callsign)
    end.

restart(Settings) ->
    logger:set_primary_config(level, none),
    application:stop(callsign),
    application:set_env([{callsign, maps:to_list(Settings)}]),
    {ok, _} = application:ensure_all_started(callsign).

set_timeout(Ms) ->
    application:set_env(callsign, timeout_ms, Ms),
    ok = callsign_config:load().

concurrently(Fun, Count) ->
    Requests = [erpc:send_request(node(), fun() -> Fun(N) end) || N <- lists:seq(1, Count)],
    [erpc:receive_response(Request) || Request <- Requests].

await_memory(Name, Pid) ->
    eventually(fun() ->
        callsign:whereis_name(Name) =:= Pid andalso callsign_table:find(Name) =:= Pid
    end).

%% Runs the callsign command, which must succeed. $E stands for the option with the environment.
command(Words) ->
    Env = integer_to_list(callsign_config:get(env_id)),
    Output = os:cmd(lists:flatten(["E='--env ", Env, "'; callsign ", Words, " && echo done"])),
    {true, _} = {lists:suffix("done\n", Output), Output},
    Output.

%% The body of the response to a request that the command cannot make.
ask(Request) ->
    Deadline = callsign_clock:now() + ?WAIT_MS,
    {{ok, Response}, Client} = callsign_request:send(callsign_request:new(), Request, Deadline),
    callsign_request:abandon(Client),
    map_get(body, Response).

eventually(Condition) ->
    eventually(Condition, callsign_clock:now() + ?WAIT_MS).

eventually(Condition, Deadline) ->
    case {Condition(), callsign_clock:left(Deadline)} of
        {true, _} ->
            ok;
        {false, 0} ->
            error({never_true, Condition});
        {false, _} ->
            timer:sleep(20),
            eventually(Condition, Deadline)
    end.

exit_reason(Pid) ->
    receive
        {'EXIT', Pid, Reason} -> Reason
    after ?WAIT_MS -> still_running
    end.

%% Starts another node with the same settings. It ends with the test.
peer(Settings) ->
    Args = "+S 1 -start_epmd false -epmd_module callsign_test_epmd -setcookie " ++ cookie(),
    Paths = [filename:dirname(code:which(Module)) || Module <- [callsign, ?MODULE]],
    Options = #{connection => standard_io, wait_boot => 2 * ?WAIT_MS},
    {ok, Peer, _} = peer:start_link(Options#{args => string:lexemes(Args, " ") ++ ["-pa" | Paths]}),
    Own = maps:from_list(application:get_all_env(callsign)),
    on(Peer, fun() -> restart(maps:merge(Own, Settings)) end),
    on(Peer, fun start_distribution/0),
    Peer.

cookie() ->
    New = binary_to_list(binary:encode_hex(crypto:strong_rand_bytes(16))),
    persistent_term:put(?MODULE, persistent_term:get(?MODULE, New)),
    persistent_term:get(?MODULE).

%% The lease exists first, so it has to learn the new name of the node.
start_distribution() ->
    holder({early, os:getpid()}),
    application:set_env(kernel, inet_dist_use_interface, {127, 0, 0, 1}),
    eventually(fun() ->
        Name = lists:concat([n, 10000 + rand:uniform(4000), "@127.0.0.1"]),
        element(1, net_kernel:start([list_to_atom(Name), longnames])) =:= ok
    end),
    %% The lease publishes that name before it responds.
    callsign_lease:await_releases().

on(Peer, Fun) ->
    peer:call(Peer, erlang, apply, [Fun, []], 2 * ?WAIT_MS).

%% Starts a server that tells its token, without a link.
holder(Name) ->
    {ok, Pid} = gen_server:start({via, callsign, Name}, ?MODULE, {server, Name}, []),
    Pid.

start_link(Name) ->
    gen_server:start_link({via, callsign, Name}, ?MODULE, {server, Name}, []).

init({server, Name}) ->
    process_flag(trap_exit, true),
    {ok, callsign:token(Name)};
init({supervisor, Intensity, Children}) ->
    {ok, {#{intensity => Intensity, period => 600}, Children}};
init(failure) ->
    {stop, on_purpose}.

handle_call(token, _From, Token) ->
    {reply, Token, Token}.

%% What libraries do with the result of a start.
link_if_taken({error, {already_started, Pid}}) ->
    link(Pid),
    {ok, Pid};
link_if_taken(Result) ->
    Result.
