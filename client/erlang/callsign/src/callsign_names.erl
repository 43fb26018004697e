%% @private
%% Finds the holder of a name, and waits for names whose holder is dead, unreachable or moving. This
%% code runs in the caller, and exits with {callsign, Reason}.
%%
%% Only the lock decides who holds a name. What this module learns about a holder only decides
%% whether a caller waits.
-module(callsign_names).

-export([find/1, find_for_caller/1, register/2, unregister/1, await_holder/1]).
-export([init/0, presume_free/3]).

%% The pause between two looks at a name doubles.
-define(PAUSE_MS_MIN, 20).
-define(PAUSE_MS_MAX, 200).
%% In the dictionary of a process whose start has lost: {Name, Holder}.
-define(WINNER, '$callsign_winner').

-record(wait, {until :: callsign_clock:time(), pause_ms = ?PAUSE_MS_MIN :: non_neg_integer()}).

%% A name is `passing' while it is reserved, or its process is known to be dead.
-type holder() :: free | passing | pid() | {foreign, NodeId :: integer(), callsign_liveness:run()}.

%% The caller owns the table of presume_free/3, whose rows are {Supervisor, Name}.
-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ok.

%% While `Fun' runs, the supervisor starts a child with this name without asking the cluster first.
%% If the name is taken after all, register/2 finds the holder.
-spec presume_free(callsign:name(), pid(), fun(() -> Result)) -> Result.
presume_free(Name, Supervisor, Fun) ->
    ets:insert(?MODULE, {Supervisor, Name}),
    try
        Fun()
    after
        ets:delete(?MODULE, Supervisor)
    end.

is_presumed_free(Name) ->
    try
        ets:lookup(?MODULE, self()) =:= [{self(), Name}]
    catch
        error:badarg -> false
    end.

%% As find/1, but a call waits for the successor of a singleton that moves. The moves are read
%% twice, because one may begin or end during a request.
-spec find_for_caller(callsign:name()) -> pid() | undefined.
find_for_caller(Name) ->
    Earlier = callsign_moves:find(Name),
    Found = find(Name),
    case callsign_moves:find(Name) ++ Earlier of
        [] ->
            Found;
        [{_Leaving, Until} | _] = Moves ->
            case is_passing(Found, Moves) of
                true -> find_during_move(Name, Found, #wait{until = Until});
                false -> Found
            end
    end.

is_passing(undefined, Moves) -> Moves =/= [];
is_passing(Pid, Moves) -> lists:keymember(Pid, 1, Moves).

find_during_move(Name, Found, Wait) ->
    {current_stacktrace, Stack} = process_info(self(), current_stacktrace),
    Frames = [{Module, Function} || {Module, Function, _, _} <- Stack],
    Caller = caller(Frames),
    MayWait = is_call(Frames) andalso not callsign_waiter:is_exempt(Name, Caller, Frames),
    case MayWait andalso not callsign_moves:admit(Name, Found) of
        true -> await_successor(Name, Caller, Wait);
        false -> Found
    end.

%% In OTP 25, gen_statem may spawn a process for the call.
caller(Frames) ->
    IsProxy = lists:member({gen_statem, '-call_clean/4-fun-0-'}, Frames),
    case callsign_tree:parent(self()) of
        Parent when IsProxy, is_pid(Parent) -> Parent;
        _ -> self()
    end.

%% Stops, asynchronous requests and the module sys also use gen:do_for_proc. In OTP 25, gen_statem
%% has two more functions for calls.
is_call([{gen, do_for_proc}, {gen_server, call} | _]) ->
    true;
is_call([{gen, do_for_proc}, {gen_statem, Function} | _]) ->
    lists:member(Function, [call, call_dirty, '-call_clean/4-fun-0-']);
is_call([{'Elixir.GenServer', whereis}, {'Elixir.GenServer', call} | _]) ->
    true;
is_call([_Frame | Callers]) ->
    is_call(Callers);
is_call([]) ->
    false.

%% A caller that gives up gets no pid, because the leaving process may be the one that needs it.
await_successor(Name, Caller, #wait{until = Until, pause_ms = Ms} = Wait0) ->
    Wait = pause(Wait0#wait{pause_ms = min(Ms, callsign_clock:left(Until))}),
    Earlier = callsign_moves:find(Name),
    Found = find(Name),
    IsPassing = has_time(Wait) andalso is_passing(Found, callsign_moves:find(Name) ++ Earlier),
    case IsPassing andalso must_give_up(Name, Caller, Found) of
        true -> undefined;
        false when IsPassing -> await_successor(Name, Caller, Wait);
        false -> Found
    end.

must_give_up(Name, Caller, Found) ->
    callsign_waiter:is_needed(Name, Caller) orelse may_delay_stop(Name, Caller, Found).

may_delay_stop(_Name, _Caller, undefined) ->
    false;
may_delay_stop(Name, Caller, Leaving) ->
    callsign_waiter:is_in_demand(Caller) andalso callsign_moves:is_late(Name, Leaving).

-spec find(callsign:name()) -> pid() | undefined.
find(Name) ->
    case get(?WINNER) of
        {Name, Pid} -> Pid;
        _ -> find(Name, callsign_table:find(Name))
    end.

find(Name, miss) ->
    case is_called_by_gen(start) of
        true -> for_start(locate_for_start(Name));
        false -> for_lookup(Name, locate(Name))
    end;
find(_Name, Local) when Local =:= undefined; node(Local) =:= node() ->
    Local;
find(_Name, Pid) ->
    %% A supervisor may get the exit signal of Pid before callsign_liveness does. A node without
    %% distribution has no monitor at all.
    {trap_exit, MaySupervise} = process_info(self(), trap_exit),
    NeedsProbe = MaySupervise orelse node() =:= nonode@nohost,
    case NeedsProbe andalso is_called_by_gen(start) of
        true -> for_start(Pid);
        false -> Pid
    end.

%% OTP calls whereis_name/1 for starts and for messages alike. Only the stack tells them apart.
is_called_by_gen(Function) ->
    {current_stacktrace, Stack} = process_info(self(), current_stacktrace),
    lists:any(fun({M, F, _, _}) -> M =:= gen andalso F =:= Function end, Stack).

%% After `undefined', OTP calls register/2, which waits.
for_start(Holder) ->
    case examine(Holder) of
        {settled, Found} -> to_pid(Found);
        {unsettled, _} -> undefined
    end.

%% The previous run of a node without distribution has no pid, and is only presumed to be dead.
for_lookup(Name, {foreign, _, missing} = Holder) ->
    to_pid(await(Name, Holder, new_wait()));
for_lookup(_Name, Holder) ->
    to_pid(Holder).

to_pid(free) -> undefined;
to_pid(passing) -> undefined;
to_pid({foreign, NodeId, _Run}) -> fail({foreign_holder, NodeId});
to_pid(Pid) -> Pid.

-spec register(callsign:name(), pid()) -> yes | no.
register(Name, Pid) ->
    case acquire(Name, Pid) of
        granted -> yes;
        taken -> contend(Name, Pid, new_wait())
    end.

%% OTP expects a process behind `no'. A name that is passing to another holder has none.
contend(Name, Pid, Wait) ->
    case await(Name, read(Name), Wait) of
        free -> register_again(Name, Pid, pause(Wait));
        Holder -> yield_to(Name, Holder)
    end.

register_again(Name, Pid, Wait) ->
    case {has_time(Wait), acquire(Name, Pid)} of
        {_, granted} -> yes;
        {true, taken} -> contend(Name, Pid, Wait);
        {false, taken} -> yield_to(Name, await(Name, read(Name), Wait))
    end.

acquire(Name, Pid) ->
    case callsign_holders:register(Name, Pid, deadline()) of
        {ok, Outcome} -> Outcome;
        {error, Reason} -> fail(Reason)
    end.

%% OTP now looks the name up for `already_started', and ends this process. Memory may still have
%% the former holder.
yield_to(Name, Holder) when is_pid(Holder) ->
    case is_called_by_gen(register_name) of
        true -> put(?WINNER, {Name, Holder});
        false -> ok
    end,
    no;
yield_to(_Name, {foreign, _, _}) ->
    no;
yield_to(_Name, _None) ->
    fail_passing().

%% Waits as a start does.
-spec await_holder(callsign:name()) -> pid() | undefined.
await_holder(Name) ->
    Known =
        case callsign_table:find(Name) of
            miss -> locate(Name);
            undefined -> free;
            Pid -> Pid
        end,
    case await(Name, Known, new_wait()) of
        passing -> fail_passing();
        Holder -> to_pid(Holder)
    end.

await(Name, Holder, Wait) ->
    case {has_time(Wait), examine(Holder)} of
        {true, {unsettled, _}} ->
            Next = pause(Wait),
            await(Name, read(Name), Next);
        {_, {_, Found}} ->
            Found
    end.

-spec examine(holder()) -> {settled | unsettled, holder()}.
examine(Pid) when is_pid(Pid) ->
    case callsign_liveness:probe(Pid) of
        alive -> {settled, Pid};
        unreachable -> {unsettled, Pid};
        dead -> {unsettled, passing}
    end;
examine(free) ->
    {settled, free};
examine({foreign, _, running} = Holder) ->
    {settled, Holder};
examine(Holder) ->
    {unsettled, Holder}.

%% The cluster ends a lease a little after its time.
new_wait() ->
    Ttl = callsign_config:get(ttl_ms),
    #wait{until = max(deadline(), callsign_clock:now() + Ttl + Ttl div 4)}.

has_time(#wait{until = Until}) ->
    callsign_clock:left(Until) > 0.

pause(#wait{pause_ms = Ms} = Wait) ->
    timer:sleep(Ms),
    Wait#wait{pause_ms = min(2 * Ms, ?PAUSE_MS_MAX)}.

-spec unregister(callsign:name()) -> ok.
unregister(Name) ->
    case for_lookup(Name, read(Name)) of
        undefined -> ok;
        Pid -> unregister_at(node(Pid), Name)
    end.

%% Only the holder's node can give a name up without killing the process.
unregister_at(Node, Name) ->
    try erpc:call(Node, callsign_holders, unregister, [Name], callsign_config:get(timeout_ms)) of
        ok -> ok;
        {error, Reason} -> fail(Reason)
    catch
        exit:{exception, _} ->
            fail(not_started);
        error:{erpc, Cause} ->
            Text = ["the release is not confirmed, and may still happen: ", atom_to_list(Cause)],
            fail({unavailable, list_to_binary(Text)})
    end.

locate_for_start(Name) ->
    case is_presumed_free(Name) of
        true -> mirrored_holder(Name);
        false -> locate(Name)
    end.

mirrored_holder(Name) ->
    case callsign_mirror:find(Name, callsign_codec:key(Name)) of
        miss -> free;
        Pid -> Pid
    end.

%% From the mirror if possible.
locate(Name) ->
    Key = callsign_codec:key(Name),
    case callsign_mirror:find(Name, Key) of
        miss -> ask_cluster(Name, Key);
        Pid -> Pid
    end.

%% Never out of date.
read(Name) ->
    case local_holder(Name) of
        free -> ask_cluster(Name, callsign_codec:key(Name));
        Pid -> Pid
    end.

local_holder(Name) ->
    case callsign_table:find_local(Name) of
        undefined -> free;
        Pid -> Pid
    end.

ask_cluster(Name, Key) ->
    Ended = callsign_liveness:ended(Key),
    case callsign_lookup:entry(Key, deadline()) of
        {ok, none} -> free;
        {ok, Entry} -> unless_dead(holder_of(Name, Key, Entry), Ended);
        {error, Reason} -> fail(Reason)
    end.

unless_dead(Holder, Ended) ->
    case is_pid(Holder) andalso callsign_liveness:is_dead(Holder, Ended) of
        true -> passing;
        false -> Holder
    end.

holder_of(Name, Key, #{<<"node_id">> := NodeId} = Entry) ->
    case callsign_codec:holder(Entry) of
        {remote, External} -> decode(Name, Key, External, NodeId);
        local -> local_holder(Name);
        reservation -> passing;
        foreign -> {foreign, NodeId, callsign_liveness:run(Entry)}
    end.

decode(Name, Key, External, NodeId) ->
    try
        callsign_mirror:decode(Name, Key, External)
    catch
        error:badarg -> {foreign, NodeId, running}
    end.

deadline() ->
    callsign_clock:now() + callsign_config:get(timeout_ms).

-spec fail_passing() -> no_return().
fail_passing() ->
    fail({refused, <<"name_claimed">>, <<"the name is passing to another holder">>}).

-spec fail(callsign:reason()) -> no_return().
fail(Reason) ->
    exit({callsign, Reason}).
