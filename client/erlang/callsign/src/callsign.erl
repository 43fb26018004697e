%% @doc The registry behind `{via, callsign, Name}'. This is the only public module.
%%
%% A function that cannot know its result exits with `{callsign, reason()}'.
-module(callsign).

-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).
-export([token/1, why_killed/1, singleton/2, child_spec/1]).
-export_type([name/0, token/0, reason/0, loss/0]).

-type name() :: term().
-type token() :: pos_integer().
-type loss() :: removed | lease_ended | no_proof.
-type reason() ::
    {unavailable, Cause :: binary()}
    | {refused, Code :: binary(), Detail :: binary()}
    | {foreign_holder, NodeId :: non_neg_integer()}
    | not_holder
    | not_started.

-define(RETRY_MS, 20).

%% @doc Gives the name to a process of this node. The process is killed if it loses the name.
-spec register_name(name(), pid()) -> yes | no.
register_name(Name, Pid) when is_pid(Pid), node(Pid) =:= node() ->
    register_until(Name, Pid, deadline());
register_name(Name, Pid) ->
    error(badarg, [Name, Pid]).

%% @doc Frees the name. Its process continues to run.
-spec unregister_name(name()) -> ok.
unregister_name(Name) ->
    case find_exactly(Name, deadline()) of
        {ok, undefined} -> ok;
        {ok, Pid} -> unregister_at(node(Pid), Name);
        {error, Reason} -> fail(Reason)
    end.

%% @doc A pid of another node may be up to `max_age_ms' out of date. `undefined' never is.
-spec whereis_name(name()) -> pid() | undefined.
whereis_name(Name) ->
    case callsign_table:find(Name) of
        miss -> value(find_remote(Name, deadline()));
        Found -> Found
    end.

-spec send(name(), term()) -> pid().
send(Name, Message) ->
    case whereis_name(Name) of
        undefined ->
            exit({badarg, {Name, Message}});
        Pid ->
            Pid ! Message,
            Pid
    end.

%% @doc The fencing token of a name that the calling process holds. Each later holder has a higher
%% one. The call also checks that the lease has time left.
-spec token(name()) -> token().
token(Name) ->
    value(callsign_holders:token(Name)).

%% @doc Why a process of this node has lost its name and was killed. The result is `undefined' for
%% any other process. The node remembers the last 65,536 kills.
-spec why_killed(pid()) -> loss() | undefined.
why_killed(Pid) when node(Pid) =:= node() ->
    value(callsign_holders:why_killed(Pid));
why_killed(Pid) ->
    error(badarg, [Pid]).

%% @doc A child specification that runs `Child' on one node at a time. The start function of
%% `Child' must register its process as `{via, callsign, Name}'.
-spec singleton(name(), supervisor:child_spec()) -> supervisor:child_spec().
singleton(Name, #{id := Id, start := {_, _, _}} = Child) ->
    Inherited = maps:with([restart, significant], Child),
    Inherited#{
        id => Id,
        start => {callsign_singleton, start_link, [Name, Child]},
        shutdown => infinity
    };
singleton(Name, {Id, Start, Restart, Shutdown, _Type, _Modules}) ->
    singleton(Name, #{id => Id, start => Start, restart => Restart, shutdown => Shutdown}).

%% @doc The same for a list of children in Elixir: `{:callsign, {name, child}}'.
-spec child_spec({name(), module() | {module(), term()} | supervisor:child_spec()}) ->
    supervisor:child_spec().
child_spec({Name, Module}) when is_atom(Module) ->
    singleton(Name, Module:child_spec([]));
child_spec({Name, {Module, Argument}}) ->
    singleton(Name, Module:child_spec(Argument));
child_spec({Name, Child}) ->
    singleton(Name, Child).

register_until(Name, Pid, Deadline) ->
    case value(callsign_holders:register(Name, Pid, Deadline)) of
        granted -> yes;
        taken -> confirm_taken(Name, Pid, Deadline)
    end.

%% OTP expects a process behind `no'. A name that is passing to another holder has none.
confirm_taken(Name, Pid, Deadline) ->
    Found = find_exactly(Name, Deadline),
    HasTime = callsign_clock:left(Deadline) > 10 * ?RETRY_MS,
    case Found of
        {ok, undefined} when HasTime ->
            timer:sleep(?RETRY_MS),
            register_until(Name, Pid, Deadline);
        {ok, undefined} ->
            fail({refused, <<"name_claimed">>, <<"the name is passing to another holder">>});
        {ok, _Holder} ->
            no;
        {error, {foreign_holder, _}} ->
            no;
        {error, Reason} ->
            fail(Reason)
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

find_remote(Name, Deadline) ->
    Key = callsign_codec:key(Name),
    case callsign_mirror:find(Name, Key) of
        miss -> ask_cluster(Name, Key, Deadline);
        Pid -> {ok, Pid}
    end.

find_exactly(Name, Deadline) ->
    case callsign_table:find_local(Name) of
        undefined -> ask_cluster(Name, callsign_codec:key(Name), Deadline);
        Pid -> {ok, Pid}
    end.

ask_cluster(Name, Key, Deadline) ->
    case callsign_lookup:entry(Key, Deadline) of
        {ok, none} -> {ok, undefined};
        {ok, Entry} -> process_of(Name, Entry);
        {error, Reason} -> {error, Reason}
    end.

process_of(Name, #{<<"node_id">> := NodeId} = Entry) ->
    case callsign_codec:holder(Entry) of
        {remote, External} -> decode(External, NodeId);
        local -> {ok, callsign_table:find_local(Name)};
        reservation -> {ok, undefined};
        foreign -> {error, {foreign_holder, NodeId}}
    end.

decode(External, NodeId) ->
    try
        {ok, binary_to_term(External)}
    catch
        error:badarg -> {error, {foreign_holder, NodeId}}
    end.

deadline() ->
    callsign_clock:now() + callsign_config:get(timeout_ms).

value({ok, Value}) -> Value;
value({error, Reason}) -> fail(Reason).

-spec fail(reason()) -> no_return().
fail(Reason) ->
    exit({callsign, Reason}).
