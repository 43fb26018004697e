%% @private
%% This node's record of its tickets in the cluster, and of the changes that it has yet to send.
%% docs/locks.md has the protocol. This module only computes; callsign_lease sends the requests.
%%
%% A process may register the same name again, and so reuses its process id. Late copies of requests
%% are harmless, because a grant is released by its token, and before any later acquire is sent.
-module(callsign_tickets).

-export([new/0, acquire/4, release/2, batch/1, settle/2, is_proven/2, audit/2]).
-export([known/1, queued/1, has_releases/1]).
-export_type([tickets/0, ref/0, ticket/0, mode/0, event/0]).

-define(BATCH_MAX, 128).

%% Identifies one attempt to get a name. Later attempts have higher numbers.
-type ref() :: integer().
-type ticket() :: {callsign_codec:key(), ProcessId :: non_neg_integer()}.
-type mode() :: queue | once | {replace, ref()}.
-type standing() :: {ticket(), callsign:token() | waiting}.
-type event() :: {ref(), outcome()}.
-type outcome() ::
    {granted, callsign:token()} | {lost, callsign:loss()} | taken | {error, callsign:reason()}.

-record(tickets, {
    known = #{} :: #{ref() => standing()},
    %% With the grant that the acquire replaces, if any.
    acquires = gb_trees:empty() :: gb_trees:tree(ref(), {ticket(), Try :: boolean(), [standing()]}),
    releases = [] :: [standing()]
}).

-opaque tickets() :: #tickets{}.

-spec new() -> tickets().
new() ->
    #tickets{}.

-spec known(tickets()) -> [ref()].
known(#tickets{known = Known}) ->
    maps:keys(Known).

-spec queued(tickets()) -> [ref()].
queued(#tickets{acquires = Acquires}) ->
    gb_trees:keys(Acquires).

-spec has_releases(tickets()) -> boolean().
has_releases(#tickets{releases = Releases}) ->
    Releases =/= [].

-spec acquire(ref(), ticket(), mode(), tickets()) -> tickets().
acquire(Ref, Ticket, {replace, Old}, #tickets{known = Known} = T) when is_map_key(Old, Known) ->
    {Replaced, Others} = maps:take(Old, Known),
    enqueue(Ref, {Ticket, true, [Replaced]}, T#tickets{known = Others});
acquire(Ref, Ticket, Mode, T) ->
    enqueue(Ref, {Ticket, Mode =/= queue, []}, T).

enqueue(Ref, Acquire, #tickets{acquires = Acquires} = T) ->
    T#tickets{acquires = gb_trees:insert(Ref, Acquire, Acquires)}.

%% If a cancelled acquire was already carried out, the next audit finds and releases its ticket.
-spec release(ref(), tickets()) -> tickets().
release(Ref, #tickets{known = Known, acquires = Acquires, releases = Releases} = T) ->
    case {maps:take(Ref, Known), gb_trees:take_any(Ref, Acquires)} of
        {{Standing, Others}, _} -> T#tickets{known = Others, releases = [Standing | Releases]};
        {_, {{_, _, Old}, Others}} -> T#tickets{acquires = Others, releases = Old ++ Releases};
        {error, error} -> T
    end.

%% The items of the next request. They stay queued until settle/2.
-spec batch(tickets()) -> #{release := [map()], acquire := [map()]}.
batch(#tickets{acquires = Acquires, releases = Releases}) ->
    Released = [release_item(Standing) || Standing <- lists:sublist(Releases, ?BATCH_MAX)],
    First = gb_trees:next(gb_trees:iterator(Acquires)),
    #{release => Released, acquire => acquire_items(First, ?BATCH_MAX - length(Released))}.

%% If a waiter was granted the lock meanwhile, the next audit releases that grant.
release_item({Ticket, waiting}) -> release_item({Ticket, 0});
release_item({{Key, Id}, Token}) -> #{name => Key, process_id => Id, token => Token}.

acquire_items({_Ref, Acquire, Iterator}, Room) when Room > 0 ->
    [acquire_item(Acquire) | acquire_items(gb_trees:next(Iterator), Room - 1)];
acquire_items(_Next, _Room) ->
    [].

acquire_item({{Key, Id}, _, [{_, Token}]}) -> #{name => Key, process_id => Id, replaces => Token};
acquire_item({{Key, Id}, Try, []}) -> #{name => Key, process_id => Id, 'try' => Try}.

%% Applies the response to batch/1.
-spec settle(map(), tickets()) -> {[event()], tickets()}.
settle(#{<<"release">> := Released, <<"acquire">> := Results}, T0) ->
    T1 = T0#tickets{releases = lists:nthtail(length(Released), T0#tickets.releases)},
    {Events, T2} = lists:mapfoldl(fun settle_first/2, T1, Results),
    {lists:append(Events), T2}.

settle_first(Result, #tickets{known = Known, releases = Releases} = T0) ->
    {Ref, {Ticket, Try, Old}, Acquires} = gb_trees:take_smallest(T0#tickets.acquires),
    T = T0#tickets{acquires = Acquires},
    case Result of
        #{<<"state">> := <<"held">>, <<"token">> := Token} ->
            {[{Ref, {granted, Token}}], T#tickets{known = Known#{Ref => {Ticket, Token}}}};
        #{<<"state">> := <<"waiting">>} when not Try ->
            {[], T#tickets{known = Known#{Ref => {Ticket, waiting}}}};
        #{<<"state">> := <<"refused">>, <<"code">> := Code} ->
            {[{Ref, refusal(Code)}], T#tickets{releases = Old ++ Releases}};
        #{} ->
            %% The ticket is lost, or waits because the grant that it should replace was lost.
            {[{Ref, taken}], T#tickets{releases = Old ++ Releases}}
    end.

refusal(Code) when Code =:= <<"name_taken">>; Code =:= <<"name_claimed">> -> taken;
refusal(Code) when Code =:= <<"node_down">>; Code =:= <<"node_not_found">> -> {lost, lease_ended};
refusal(Code) -> {error, {refused, Code, <<"the cluster has not granted the name">>}}.

%% Whether the response to a heartbeat proves that the record is right.
-spec is_proven(map(), tickets()) -> boolean().
is_proven(Heartbeat, #tickets{known = Known, releases = Releases} = T) ->
    All = maps:values(Known) ++ replaced(T) ++ Releases,
    Tokens = [Token || {_, Token} <- All, Token =/= waiting],
    Expected = [length(Tokens), length(All) - length(Tokens), 0, lists:sum(Tokens) rem (1 bsl 53)],
    Summary = maps:get(<<"locks">>, Heartbeat, #{}),
    Members = [<<"held">>, <<"waiting">>, <<"lost">>, <<"tokens">>],
    [maps:get(Member, Summary, 0) || Member <- Members] =:= Expected.

replaced(#tickets{acquires = Acquires}) ->
    [Old || {_, _, [Old]} <- gb_trees:values(Acquires)].

%% Corrects the record by the cluster's complete list, and queues the release of all tickets that
%% are lost or unwanted. The caller must stop the lost holders before it sends the next batch.
-spec audit([map()], tickets()) -> {[event()], tickets()}.
audit(Items, #tickets{known = Known0, acquires = Acquires} = T) ->
    Listed = maps:from_list([listed(Item) || Item <- Items]),
    Judged = [{Ref, Was, judge(Was, Listed)} || {Ref, Was} <- maps:to_list(Known0)],
    Known = maps:from_list([{Ref, Is} || {Ref, {Ticket, _}, {Ticket, _} = Is} <- Judged]),
    Events = [{Ref, event(Is)} || {Ref, Was, Is} <- Judged, Is =/= Was],
    Wanted = maps:values(Known) ++ replaced(T) ++ gb_trees:values(Acquires),
    Unwanted = maps:without([element(1, Tuple) || Tuple <- Wanted], Listed),
    Releases = [{Ticket, Token} || {Ticket, {_State, Token}} <- maps:to_list(Unwanted)],
    {Events, T#tickets{known = Known, releases = lists:usort(Releases ++ T#tickets.releases)}}.

listed(#{<<"name">> := Key, <<"process_id">> := Id, <<"state">> := State} = Item) ->
    {{Key, Id}, {State, maps:get(<<"token">>, Item, waiting)}}.

judge({Ticket, Was}, Listed) ->
    case maps:get(Ticket, Listed, missing) of
        {<<"held">>, Token} when Was =:= Token; Was =:= waiting -> {Ticket, Token};
        {<<"waiting">>, _} when Was =:= waiting -> {Ticket, waiting};
        {<<"lost">>, _} -> {lost, removed};
        %% Only a release or the end of its lease deletes a ticket.
        _ -> {lost, lease_ended}
    end.

event({lost, Why}) -> {lost, Why};
event({_Ticket, Token}) -> {granted, Token}.
