%% @doc The registry behind `{via, callsign, Name}'. This is the only public module.
%%
%% A function that cannot know its result exits with `{callsign, reason()}'.
-module(callsign).

-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).
-export([token/1, why_killed/1, singleton/2, child_spec/1]).
-export([whereis_or_start/3, local_names/0, local_count/0]).
-export_type([name/0, token/0, reason/0, loss/0, child/0, supervisor/0]).

-type name() :: term().
-type token() :: pos_integer().
-type loss() :: removed | lease_ended | no_proof.
-type reason() ::
    {unavailable, Cause :: binary()}
    | {refused, Code :: binary(), Detail :: binary()}
    | {foreign_holder, NodeId :: non_neg_integer()}
    | not_holder
    | not_started.
-type child() :: module() | {module(), term()} | supervisor:child_spec().
-type supervisor() :: pid() | atom() | {global, term()} | {via, module(), term()}.

%% @doc Gives the name to a process of this node. The process is killed if it loses the name.
%% If the present holder is dead or unreachable, the call waits for about one lease at most.
-spec register_name(name(), pid()) -> yes | no.
register_name(Name, Pid) when is_pid(Pid), node(Pid) =:= node() ->
    callsign_names:register(Name, Pid);
register_name(Name, Pid) ->
    error(badarg, [Name, Pid]).

%% @doc Frees the name. Its process continues to run.
-spec unregister_name(name()) -> ok.
unregister_name(Name) ->
    callsign_names:unregister(Name).

%% @doc A pid of another node may be up to `max_age_ms' out of date. `undefined' never is.
-spec whereis_name(name()) -> pid() | undefined.
whereis_name(Name) ->
    callsign_names:find(Name).

%% @doc Returns the holder, or starts it as a temporary child of a supervisor on this node. The
%% child must register itself. A `simple_one_for_one' supervisor takes a list of arguments.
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

%% @doc Why a process of this node has lost its name and was killed. The result is `undefined' for
%% any other process. The node remembers the last 65,536 kills.
-spec why_killed(pid()) -> loss() | undefined.
why_killed(Pid) when node(Pid) =:= node() ->
    value(callsign_holders:why_killed(Pid));
why_killed(Pid) ->
    error(badarg, [Pid]).

%% @doc A child specification that runs `Child' on one node at a time. Its process gets the
%% name, unless it registers itself under it. If the name is lost, the whole tree is killed.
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
-spec child_spec({name(), child()}) -> supervisor:child_spec().
child_spec({Name, Module}) when is_atom(Module) ->
    singleton(Name, Module:child_spec([]));
child_spec({Name, {Module, Argument}}) ->
    singleton(Name, Module:child_spec(Argument));
child_spec({Name, Child}) ->
    singleton(Name, Child).

value({ok, Value}) -> Value;
value({error, Reason}) -> exit({callsign, Reason}).
