%% @private
%% How the singletons of this node have ended: "Outcomes" in docs/internals/clients.md.
%%
%% A row lasts from the grant of a reservation until its release is answered. So it covers the
%% passes within this node, as the row in the cluster's history does. The table outlives the
%% processes of the application, because the last releases are sent after these have stopped.
-module(callsign_endings).

-export([init/0, clear/0, note_grant/3, note_request/1, note_exit/2, note_stop/1, note_overdue/1]).
-export([note_lapse/2, stop_all/0, is_working/2, releases/0, next/1, forget/1]).

%% If more singletons wait for their release, those that ended alike share a request.
-define(SINGLES_MAX, 32).
-define(REASON_MAX, 120).

-type key() :: callsign_codec:key().
-type token() :: callsign:token().
-type result() :: stopped | {failed, Reason :: string()}.
%% An item of callsign_tickets:batch/1.
-type release() :: map().

-record(row, {
    key :: key(),
    %% Of the newest grant.
    release :: release(),
    began :: callsign_clock:time(),
    type :: worker | supervisor,
    %% When the child was asked to stop. Its work counts only until then.
    asked_at = never :: callsign_clock:time() | never,
    ending = none :: {result(), callsign_clock:time()} | none
}).

-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {keypos, #row.key}]),
    ok.

-spec clear() -> true.
clear() ->
    ets:delete_all_objects(?MODULE).

%% Work begins, or continues in another process. Only a reservation, which has the type of its
%% child, begins a row.
-spec note_grant(held | {reserved, worker | supervisor}, callsign_tickets:ticket(), token()) ->
    boolean().
note_grant(Goal, {Key, Id}, Token) ->
    Release = #{name => Key, process_id => Id, token => Token},
    case {Goal, rows(Key)} of
        {held, _} ->
            update(Key, [{#row.release, Release}, {#row.ending, none}]);
        {{reserved, Type}, [#row{began = Began}]} ->
            ets:insert(?MODULE, #row{key = Key, release = Release, began = Began, type = Type});
        {{reserved, Type}, []} ->
            Row = #row{key = Key, release = Release, began = callsign_clock:now(), type = Type},
            callsign_config:get(mode) =:= cluster andalso ets:insert(?MODULE, Row)
    end.

%% The child is asked to stop. Its exit decides the result.
-spec note_request(key()) -> boolean().
note_request(Key) ->
    case rows(Key) of
        [#row{asked_at = never}] -> update(Key, [{#row.asked_at, callsign_clock:now()}]);
        _ -> false
    end.

%% Takes the exit reason of the child, or of its callsign_starter.
-spec note_exit(key(), term()) -> boolean().
note_exit(Key, {shutdown, {exited, Reason}}) ->
    note_exit(Key, Reason);
note_exit(Key, Reason) ->
    case rows(Key) of
        [#row{type = supervisor, asked_at = never}] when Reason =:= shutdown ->
            note(Key, {failed, "supervisor gave up"}, callsign_clock:now());
        [_] ->
            note(Key, result_of(Reason), callsign_clock:now());
        [] ->
            false
    end.

-spec note_stop(key()) -> boolean().
note_stop(Key) ->
    note(Key, stopped, callsign_clock:now()).

-spec note_overdue(key()) -> boolean().
note_overdue(Key) ->
    note(Key, {failed, "stop timed out"}, callsign_clock:now()).

%% The node may have been suspended since its last proof, so the work counts only until then.
-spec note_lapse(key(), callsign_clock:time()) -> boolean().
note_lapse(Key, ProvenAt) ->
    note(Key, {failed, "lease not renewed"}, ProvenAt).

-spec stop_all() -> ok.
stop_all() ->
    lists:foreach(fun(#{name := Key}) -> note_stop(Key) end, releases()).

%% Whether this is the newest grant of a singleton, and its work has not ended.
-spec is_working(key(), token()) -> boolean().
is_working(Key, Token) ->
    case rows(Key) of
        [#row{release = #{token := Token}, ending = none}] -> true;
        _ -> false
    end.

%% The first ending stays.
note(Key, Result, Time) ->
    case rows(Key) of
        [#row{ending = none, asked_at = never}] ->
            update(Key, [{#row.ending, {Result, Time}}]);
        [#row{ending = none, asked_at = AskedAt}] ->
            update(Key, [{#row.ending, {Result, min(Time, AskedAt)}}]);
        _ ->
            false
    end.

%% A singleton may stop after the application, and then finds no table.
rows(Key) ->
    try
        ets:lookup(?MODULE, Key)
    catch
        error:badarg -> []
    end.

update(Key, Fields) ->
    try
        ets:update_element(?MODULE, Key, Fields)
    catch
        error:badarg -> false
    end.

result_of({shutdown, {failed_to_start_child, _Id, Reason}}) -> {failed, type_of(Reason)};
%% A call has failed, because its callee was stopped.
result_of({shutdown, {_Module, call, Arguments}}) when is_list(Arguments) -> {failed, "shutdown"};
result_of({shutdown, _}) -> stopped;
result_of(Reason) when Reason =:= shutdown; Reason =:= normal -> stopped;
result_of(Reason) -> {failed, type_of(Reason)}.

%% Only the leading atom, because the rest may have secrets.
type_of({'EXIT', Reason}) ->
    type_of(Reason);
type_of(Reason) when tuple_size(Reason) > 0 ->
    type_of(element(1, Reason));
type_of(#{'__struct__' := Exception}) ->
    type_of(Exception);
type_of(Reason) when is_atom(Reason) ->
    lists:map(fun printable/1, lists:sublist(atom_to_list(Reason), ?REASON_MAX));
type_of(_Reason) ->
    "exit".

printable(Char) when Char >= $\s, Char =< $~ -> Char;
printable(_Char) -> $?.

%% Those of all singletons that have a row.
-spec releases() -> [release()].
releases() ->
    [Release || #row{release = Release} <- ets:tab2list(?MODULE)].

%% Chooses the releases of the next request, and returns its header lines, which apply to all of
%% them. Other names go first, because the successor of a singleton may need those of its tree.
-spec next([release()]) -> {[release()], iolist()}.
next(Releases) ->
    Endings = [{Release, ending_of(Release)} || Release <- Releases],
    case {[Release || {Release, none} <- Endings], Endings} of
        {[], [{First, {Result, Ms}} | Others]} when length(Others) < ?SINGLES_MAX ->
            {[First], headers(Result, Ms)};
        {[], [{_, {Result, _}} | _]} ->
            Alike = [{Release, Ms} || {Release, {Its, Ms}} <- Endings, Its =:= Result],
            {Chosen, Durations} = lists:unzip(Alike),
            {Chosen, headers(Result, lists:min(Durations))};
        {Plain, _} ->
            {Plain, []}
    end.

%% The cluster has answered these releases.
-spec forget([release()]) -> ok.
forget(Releases) ->
    Rows = lists:flatmap(fun rows_of/1, Releases),
    lists:foreach(fun(#row{key = Key}) -> ets:delete(?MODULE, Key) end, Rows).

ending_of(Release) ->
    case rows_of(Release) of
        [#row{began = Began, ending = {Result, Time}}] -> {Result, max(0, Time - Began)};
        _ -> none
    end.

%% A higher token is that of a pass whose process has not begun.
rows_of(#{name := Key, token := Token}) ->
    [Row || #row{release = #{token := Known}} = Row <- ets:lookup(?MODULE, Key), Token >= Known];
rows_of(#{}) ->
    [].

headers(Result, Ms) ->
    [outcome_lines(Result), "Callsign-Duration-Ms: ", integer_to_list(Ms), "\r\n"].

outcome_lines(stopped) ->
    "Callsign-Outcome: stopped\r\n";
outcome_lines({failed, Reason}) ->
    ["Callsign-Outcome: failed\r\nCallsign-Reason: ", Reason, "\r\n"].
