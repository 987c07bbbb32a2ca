"""The names of schemas in the OpenAPI document, where a release has published another than that of today's class.

Generated clients name their types after them, so they never change.
"""

PUBLISHED_NAMES = {
    "AccountStatus": "Account", "ActivityLine": "OutcomeLine", "AdoptedClusterId": "Adoption",
    "BaselineRequest": "BaselineForm", "BaselineResponse": "BaselineAnswer", "BroadcastEvent": "SharedEvent",
    "BudgetRequest": "BudgetForm", "CancelJobRequest": "CancelForm", "CandidateStage": "Step",
    "ChainParentRequest": "ParentForm", "ChainParentResponse": "ParentAnswer", "CommandResponse": "OrderAnswer",
    "CommandResult": "Result", "ConfigResponse": "ConfigAnswer", "CostReport": "Costs",
    "CreateTokensRequest": "TokenForm", "CurveSample": "Sample", "DaemonResponse": "DaemonAnswer",
    "DaemonsResponse": "DaemonsAnswer", "DecisivePosition": "DecidedPosition",
    "DecisivePositionsResponse": "AgainstAnswer", "DialBackRequest": "ReachForm", "DialBackResponse": "Reached",
    "DistributeRequest": "DistributeForm", "DistributionResponse": "DistributionAnswer", "EloResponse": "EloAnswer",
    "EmptyBody": "EmptyForm", "EventsResponse": "EventsAnswer", "ExpireLeases": "Expire", "FileRef": "Ref",
    "FoundCluster": "Found", "GameLimits": "Limits", "GameRecording": "Recording", "GamesResponse": "GamesAnswer",
    "GateMatchup": "GateRow", "GateOptions": "GateForm", "GatePlanResponse": "PlanAnswer", "GateResponse": "GateAnswer",
    "GauntletMatchup": "GauntletRow", "GauntletPartOutcome": "PartOutcome", "GauntletPartTask": "PartTask",
    "GauntletPlan": "GatePlan", "GauntletPoint": "TestedNet", "GpuReport": "GpuRow", "GuestWithdrawal": "Withdrawal",
    "HaltRequest": "HaltForm", "HealthResponse": "HealthAnswer", "HeartbeatResponse": "HeartbeatAnswer",
    "HintResponse": "HintAnswer", "JobLogResponse": "JobLogAnswer", "JobResponse": "JobAnswer",
    "JobsResponse": "JobsAnswer", "JoinRequest": "JoinForm", "JoinResponse": "Admitted", "KeyProof": "Proof",
    "KeyProofRequest": "ProofForm", "LessonRequest": "LessonForm", "LessonsResponse": "LessonsAnswer",
    "LineageResponse": "LineageAnswer", "LiveCurves": "Curves", "LiveGamesResponse": "LiveAnswer",
    "LoginRequest": "SessionForm", "LoginResponse": "SessionAnswer", "LogoutResponse": "SessionEndAnswer",
    "LossCurvePoint": "CurveRow", "LossCurveResponse": "CurveAnswer", "MachineTypeCosts": "KindCosts",
    "MachineTypeStats": "KindRecord", "MemberInfo": "MemberCard", "MemberResponse": "MemberAnswer",
    "ModelsResponse": "ModelsAnswer", "MoveRequest": "MoveForm", "MoveResponse": "MoveAnswer",
    "NetAncestor": "Ancestor", "NetDistribution": "Distribution", "NetMoveChoice": "Choice",
    "NewGameRequest": "PlayForm", "NodeContact": "Contact", "NodeInfo": "Card", "NodeStatus": "Status",
    "NodeVersions": "Versions", "NodesResponse": "NodesAnswer", "OpponentRow": "PlayerRow", "PauseRequest": "PauseForm",
    "PendingChunk": "AheadChunk", "PendingNetDownload": "AwaitedNet", "PendingPromotion": "PromotionGame",
    "PlayEndResponse": "PlayEndAnswer", "PlayersResponse": "PlayersAnswer", "PlyDetails": "PlyRow",
    "PlyRequest": "PlyForm", "PositionRequest": "PositionForm", "PositionResponse": "PositionAnswer",
    "ProgressMetrics": "JobGauge", "PromoteRequest": "PromoteForm", "PromotionRequest": "Request",
    "PromotionTicket": "Ticket", "PromotionsResponse": "PromotionsAnswer", "ProposeResponse": "Proposed",
    "PublishEventRequest": "EventForm", "PublishEventResponse": "PublishedAnswer", "PuzzleOption": "PuzzleTry",
    "PuzzlesResponse": "PuzzlesAnswer", "QualifyCandidate": "Qualify", "QueueGauntlet": "Judge",
    "QueuedJobResponse": "QueuedAnswer", "RecordedPositionRef": "StartForm", "RemedyButton": "Remedy",
    "RentalPhase": "Phase", "ReportDataCount": "CountData", "ReviewResponse": "ReviewAnswer",
    "RollbackRequest": "RollbackSection", "RollbacksResponse": "RollbacksAnswer", "RunCopyRef": "RunRef",
    "RunTimeEstimate": "RunTime", "SeatInfo": "SeatRow", "SeatPlayerSpec": "SeatForm", "SeatScore": "Standing",
    "ServedPlayersResponse": "ServedPlayersAnswer", "SetPausedRequest": "MachineOrder",
    "ShouldRollbackResponse": "ShouldAnswer", "SyncPlanResponse": "SyncPlanAnswer", "SyncRequest": "SyncForm",
    "SyncResponse": "SyncAnswer", "TicketStatus": "Progress", "TokensResponse": "TokensAnswer",
    "TrainRequest": "TrainForm", "TrainingPoint": "TrainedNet", "VotersResponse": "VotersAnswer",
    "WhoAmIResponse": "CallerAnswer",
}  # fmt: skip


def schema_name(class_name: str) -> str:
    """The name under which a class appears in the OpenAPI document and the HTTP reference."""
    return PUBLISHED_NAMES.get(class_name, class_name)
