%% @doc The registry behind `{via, callsign, Name}'. This is the only public module.
%%
%% A function that cannot know its result exits with `{callsign, reason()}'.
-module(callsign).

-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).
-export([token/1, why_killed/1, singleton/2, child_spec/1]).
-export([whereis_or_start/3, local_names/0, local_count/0]).
-export([get_value/1, set_value/2, set_value/3, remove_value/1, remove_value/2, checkpoint/2]).
-export_type([key/0, revision/0, conditions/0]).
-export_type([name/0, token/0, reason/0, loss/0, child/0, supervisor/0]).

-type name() :: term().
-type token() :: pos_integer().
-type key() :: term().
-type revision() :: pos_integer().
%% `if_held' is a name of the caller, as for token/1. The other two exclude each other.
-type conditions() :: #{if_held => name(), if_absent => true, if_revision => revision()}.
-type loss() :: removed | lease_ended | no_proof.
-type reason() ::
    {unavailable, Cause :: binary()}
    | {unknown, Cause :: binary()}
    | {refused, Code :: binary(), Detail :: binary()}
    | {foreign_holder, NodeId :: non_neg_integer()}
    | not_holder
    | not_started.
-type child() :: module() | {module(), term()} | supervisor:child_spec().
-type supervisor() :: pid() | atom() | {global, term()} | {via, module(), term()}.

%% @doc Gives the name to a process of this node. The process is killed if it loses the name.
%% If the present holder is dead or unreachable, the call waits for about one lease at most.
%% After a restore of the cluster, it waits for one lease.
-spec register_name(name(), pid()) -> yes | no.
register_name(Name, Pid) when is_pid(Pid), node(Pid) =:= node() ->
    callsign_names:register(Name, Pid);
register_name(Name, Pid) ->
    error(badarg, [Name, Pid]).

%% @doc Frees the name. Its process continues to run, unless it is a singleton, which is killed.
%% A singleton that calls this itself keeps the name until its child exits.
-spec unregister_name(name()) -> ok.
unregister_name(Name) ->
    callsign_names:unregister(Name).

%% @doc A pid of another node may be up to `max_age_ms' out of date. `undefined' never is.
%% A suspension of the machine may not count towards that age.
%% While a singleton moves, this waits for its successor if it is part of a call of a behaviour.
-spec whereis_name(name()) -> pid() | undefined.
whereis_name(Name) ->
    callsign_names:find_for_caller(Name).

%% @doc Returns the holder, or starts it as a temporary child of a supervisor on this node. The
%% child must register itself. A `simple_one_for_one' supervisor takes a list of arguments.
%% Otherwise the name is the child's id. The result is `ignore' only if the name has no holder.
%% A child that does not register itself is stopped, with the reason `{not_registered, Name}'.
-spec whereis_or_start(name(), supervisor(), child() | [term()]) ->
    {ok, pid()} | ignore | {error, term()}.
whereis_or_start(Name, Supervisor, Child) ->
    callsign_demand:whereis_or_start(Name, Supervisor, Child).

%% @doc The names that processes of this node hold, in no particular order.
-spec local_names() -> [name()].
local_names() ->
    value(callsign_table:local_names()).

-spec local_count() -> non_neg_integer().
local_count() ->
    length(local_names()).

-spec send(name(), term()) -> pid().
send(Name, Message) ->
    case whereis_name(Name) of
        undefined ->
            exit({badarg, {Name, Message}});
        Pid ->
            Pid ! Message,
            Pid
    end.

%% @doc The fencing token of a name that the calling process holds, or the singleton above it.
%% Each later holder has a higher one. The call also checks that the lease has time left.
-spec token(name()) -> token().
token(Name) ->
    value(callsign_holders:token(Name)).

%% @doc Stores the state of a holder, with its name as the key. The cluster does so only while the
%% caller still has the name. The next holder reads the state with get_value/1.
%% In a singleton, the call waits through an outage, until it succeeds or the tree is killed.
-spec checkpoint(name(), iodata()) -> ok.
checkpoint(Name, Data) ->
    {ok, _Revision} = value(callsign_values:checkpoint(Name, iolist_to_binary(Data))),
    ok.

%% @doc A linearizable read. Keys are encoded like names, but are separate from them.
-spec get_value(key()) -> {ok, binary(), revision()} | not_found.
get_value(Key) ->
    value(callsign_values:read(Key)).

-spec set_value(key(), iodata()) -> {ok, revision()}.
set_value(Key, Data) ->
    {ok, _Revision} = set_value(Key, Data, #{}).

%% @doc Stores up to 32 KiB. The value stays until it is removed.
-spec set_value(key(), iodata(), conditions()) -> {ok, revision()} | conflict.
set_value(Key, Data, Conditions) ->
    value(callsign_values:change(Key, {set, iolist_to_binary(Data)}, Conditions)).

-spec remove_value(key()) -> ok | not_found.
remove_value(Key) ->
    value(callsign_values:change(Key, remove, #{})).

-spec remove_value(key(), conditions()) -> ok | not_found | conflict.
remove_value(Key, Conditions) ->
    value(callsign_values:change(Key, remove, Conditions)).

%% @doc Why a process of this node has lost its name and was killed, or stopped for a move or
%% pause. The result is `undefined' for any other process. The node remembers the last 65,536.
-spec why_killed(pid()) -> loss() | undefined.
why_killed(Pid) when node(Pid) =:= node() ->
    value(callsign_holders:why_killed(Pid));
why_killed(Pid) ->
    error(badarg, [Pid]).

%% @doc A child specification that runs `Child' on one node at a time. Its process gets the
%% name, unless it registers itself under it. A move or pause stops the child as its supervisor
%% would. If the name is lost otherwise, the whole tree is killed.
%%
%% The start does not wait for a paused name, nor for a free one on a drained host. An exit with
%% `{callsign, {unavailable, _}}' or `{callsign, {unknown, _}}' is no crash: the node waits again.
%% The child's `shutdown' limits a stop, also during `init'.
%%
%% The singleton appears as a supervisor, so a hot upgrade reaches a child that has started, by its
%% `modules' and `type'. A changed child specification applies when the singleton is restarted.
%%
%% The history has one row for each time that a node runs it, including its restarts. Only the exit
%% of the child counts there. A supervisor that exits with `shutdown' by itself has given up, which
%% includes `auto_shutdown'. A kill by `brutal_kill' counts as an orderly stop.
-spec singleton(name(), supervisor:child_spec()) -> supervisor:child_spec().
singleton(Name, #{id := Id, start := {_, _, _}} = Child) ->
    Inherited = maps:with([restart, significant], Child),
    Inherited#{
        id => Id,
        start => {callsign_singleton, start_link, [Name, Child]},
        type => supervisor,
        shutdown => infinity
    };
singleton(Name, {Id, Start, Restart, Shutdown, Type, Modules}) ->
    Child = #{id => Id, start => Start, restart => Restart, shutdown => Shutdown},
    singleton(Name, Child#{type => Type, modules => Modules}).

%% @doc The child specification of `singleton/2', for a list of children in Elixir:
%% `{:callsign, {name, child}}'.
-spec child_spec({name(), child()}) -> supervisor:child_spec().
child_spec({Name, Module}) when is_atom(Module) ->
    singleton(Name, Module:child_spec([]));
child_spec({Name, {Module, Argument}}) ->
    singleton(Name, Module:child_spec(Argument));
child_spec({Name, Child}) ->
    singleton(Name, Child).

value({ok, Value}) -> Value;
value({error, Reason}) -> exit({callsign, Reason}).
