"""Maps classes that were renamed to the names under which a release has published them in the OpenAPI document.

Generated clients name their types after the published names, so those never change.
"""

PUBLISHED_NAMES = {
    "AccountStatus": "Account", "ActivityLine": "OutcomeLine", "AdoptedClusterId": "Adoption",
    "BroadcastEvent": "SharedEvent", "BudgetChangeRequest": "BudgetForm", "CancelJobRequest": "CancelForm",
    "CandidateStage": "Step", "ChainParentRequest": "ParentForm", "ChainParentResponse": "ParentAnswer",
    "ChampionInstallsResponse": "DistributionAnswer", "ChampionPeriodRow": "ReignRow", "ChunkDigestList": "ChunkList",
    "CommandEnvelope": "Command", "CommandResponse": "OrderAnswer", "CommandResult": "Result",
    "ConfigResponse": "ConfigAnswer", "CostReport": "Costs", "CreateTokensRequest": "TokenForm",
    "CurveSample": "Sample", "DaemonResponse": "DaemonAnswer", "DaemonsResponse": "DaemonsAnswer",
    "DecisivePosition": "DecidedPosition", "DecisivePositionsResponse": "AgainstAnswer", "DialBackRequest": "ReachForm",
    "DialBackResponse": "Reached", "DistributeRequest": "DistributeForm", "DryRunGauntletPlan": "GatePlan",
    "EloResponse": "EloAnswer", "EmptyBody": "EmptyForm", "EventsResponse": "EventsAnswer", "ExpireLeases": "Expire",
    "FileRef": "Ref", "GameLimits": "Limits", "GameRecording": "Recording", "GamesResponse": "GamesAnswer",
    "GateMatchup": "GateRow", "GauntletMatchup": "GauntletRow", "GauntletOptions": "GateForm",
    "GauntletPartOutcome": "PartOutcome", "GauntletPartTask": "PartTask", "GauntletPlanResponse": "PlanAnswer",
    "GauntletReportResponse": "GateAnswer", "GpuReport": "GpuRow", "GuestWithdrawal": "Withdrawal",
    "HaltRequest": "HaltForm", "HealthResponse": "HealthAnswer", "HeartbeatResponse": "HeartbeatAnswer",
    "HelperAssignment": "TeamPlan", "HelperRecruitRequest": "HelpRequest", "HeuristicWinRatePoint": "TestedNet",
    "HintResponse": "HintAnswer", "InitClusterId": "Found", "JobLogResponse": "JobLogAnswer",
    "JobResponse": "JobAnswer", "JobsResponse": "JobsAnswer", "JoinRequest": "JoinForm", "JoinResponse": "Admitted",
    "KeyProof": "Proof", "KeyProofRequest": "ProofForm", "LessonPliesRequest": "LessonForm",
    "LessonsResponse": "LessonsAnswer", "LineageResponse": "LineageAnswer", "LiveCurves": "Curves",
    "LiveGamesResponse": "LiveAnswer", "LoginRequest": "SessionForm", "LoginResponse": "SessionAnswer",
    "LogoutResponse": "SessionEndAnswer", "LossCurvePoint": "CurveRow", "LossCurveResponse": "CurveAnswer",
    "MachineTypeCosts": "KindCosts", "MachineTypeStats": "KindRecord", "MarkJobStarted": "Start",
    "MemberActionProgress": "MemberAnswer", "MemberInfo": "MemberCard", "ModelsResponse": "ModelsAnswer",
    "MoveRequest": "MoveForm", "MoveResponse": "MoveAnswer", "NetAncestor": "Ancestor",
    "NetInstallStatus": "Distribution", "NetMoveChoice": "Choice", "NewGameRequest": "PlayForm",
    "NodeContact": "Contact", "NodeInfo": "Card", "NodeStatus": "Status", "NodeVersions": "Versions",
    "NodesResponse": "NodesAnswer", "OpponentRow": "PlayerRow", "OwnMachineStatus": "SelfStatus",
    "PauseDurationRequest": "PauseForm", "PendingChunk": "AheadChunk", "PendingNetDownload": "AwaitedNet",
    "PendingPromotion": "PromotionGame", "PeriodicLoopRow": "LoopRow", "PlannedDownload": "PlannedFile",
    "PlayEndResponse": "PlayEndAnswer", "PlayersResponse": "PlayersAnswer", "PlyDetails": "PlyRow",
    "PlyRequest": "PlyForm", "PositionRequest": "PositionForm", "PositionResponse": "PositionAnswer",
    "PredictedMilestone": "Milestone", "ProgressMetrics": "JobGauge", "PromoteRequest": "PromoteForm",
    "PromotionRequest": "Request", "PromotionTicket": "Ticket", "PromotionsResponse": "PromotionsAnswer",
    "ProposeResponse": "Proposed", "PublishEventRequest": "EventForm", "PublishEventResponse": "PublishedAnswer",
    "PuzzleOption": "PuzzleTry", "PuzzlesResponse": "PuzzlesAnswer", "QualifyCandidate": "Qualify",
    "QueueGauntlet": "Judge", "QueuedJobResponse": "QueuedAnswer", "RecordedPositionRef": "StartForm",
    "RemedyButton": "Remedy", "RemoveMember": "Leave", "RentalPhase": "Phase", "ReportSelfplayCount": "CountData",
    "ReportedRunningJob": "RunningJob", "RequeueJob": "Release", "ReviewResponse": "ReviewAnswer",
    "RollbackBaselineRequest": "BaselineForm", "RollbackBaselineResponse": "BaselineAnswer",
    "RollbackRequest": "RollbackSection", "RollbacksResponse": "RollbacksAnswer", "RunCopyRef": "RunRef",
    "RunHelpersRequest": "RunPace", "RunTimeEstimate": "RunTime", "SeatInfo": "SeatRow", "SeatPlayerSpec": "SeatForm",
    "SeatScore": "Standing", "SelfplayCount": "DataCount", "ServedPlayersResponse": "ServedPlayersAnswer",
    "SetPausedRequest": "MachineOrder", "ShouldRollbackResponse": "ShouldAnswer",
    "SuspendAutoRollbacks": "HoldRollbacks", "SyncPlanResponse": "SyncPlanAnswer", "SyncRequest": "SyncForm",
    "SyncResponse": "SyncAnswer", "TicketStatus": "Progress", "TokensResponse": "TokensAnswer",
    "TrainRequest": "TrainForm", "TrainingPoint": "TrainedNet", "VotersResponse": "VotersAnswer",
    "WhoAmIResponse": "CallerAnswer", "WorkQueueCounts": "WorkQueue",
}  # fmt: skip


def published_schema_name(class_name: str) -> str:
    """Return the name under which a class appears in the OpenAPI document and the HTTP reference."""
    return PUBLISHED_NAMES.get(class_name, class_name)
