%% @private
%% When one request tries the reserves of callsign_route. Each has its own time, so that those which
%% cannot be reached do not hold up the others. This record only computes.
-module(callsign_reserves).

-export([new/0, keep/2, enlist/3, next/1, attempts/2, note_attempt/3, note_failure/3]).
-export_type([plan/0]).

%% The first reserve usually responds within this time, which saves the others a connection.
-define(HEAD_START_MS, 100).

-opaque plan() :: #{endpoint() => {Due :: time(), Attempts :: non_neg_integer()}}.
-type endpoint() :: callsign_config:endpoint().
-type time() :: callsign_clock:time().

-spec new() -> plan().
new() ->
    #{}.

%% Drops all other reserves.
-spec keep([endpoint()], plan()) -> plan().
keep(Reserves, Plan) ->
    maps:with(Reserves, Plan).

%% Replaces the reserves. Of those without an attempt, the first is due by `Time', and all others
%% soon after.
-spec enlist([endpoint()], time(), plan()) -> plan().
enlist(Reserves, Time, Plan0) ->
    Plan = keep(Reserves, Plan0),
    case [Reserve || Reserve <- Reserves, attempts(Reserve, Plan) =:= 0] of
        [] ->
            Plan;
        [First | Others] ->
            Later = maps:from_keys(Others, {Time + ?HEAD_START_MS, 0}),
            Earlier = fun(_Reserve, Old, New) -> min(Old, New) end,
            maps:merge_with(Earlier, Plan, Later#{First => {Time, 0}})
    end.

-spec next(plan()) -> {time(), endpoint()} | none.
next(Plan) when map_size(Plan) =:= 0 ->
    none;
next(Plan) ->
    lists:min([{Due, Reserve} || {Reserve, {Due, _}} <- maps:to_list(Plan)]).

-spec attempts(endpoint(), plan()) -> non_neg_integer().
attempts(Reserve, Plan) ->
    case Plan of
        #{Reserve := {_Due, Attempts}} -> Attempts;
        #{} -> 0
    end.

%% If this attempt stays silent, the next one follows at `Due'.
-spec note_attempt(endpoint(), time(), plan()) -> plan().
note_attempt(Reserve, Due, Plan) ->
    Plan#{Reserve => {Due, attempts(Reserve, Plan) + 1}}.

%% The next attempt follows at `Due', unless the endpoint is no reserve.
-spec note_failure(endpoint(), time(), plan()) -> plan().
note_failure(Endpoint, Due, Plan) ->
    case Plan of
        #{Endpoint := {_, Attempts}} -> Plan#{Endpoint := {Due, Attempts}};
        #{} -> Plan
    end.
