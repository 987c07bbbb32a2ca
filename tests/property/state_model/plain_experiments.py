"""Experiments in the plain model of the state (plain_cluster.py), and random commands about them."""

from managers.state import commands
from managers.state.records.experiments import ExperimentPlan
from managers.state.records.tasks import TrialDesign, TrialOutcome, TrialTask
from tests.property.state_model.plain_refusal import require

DESIGN = TrialDesign(game="hex8_2p", players=[{"built_in": "random"}] * 2, trials=2, blocks=3, seed=1)
PLAN = ExperimentPlan(name="", arms=[{"label": "a"}] * 2, design=DESIGN, share=0.5, budget_s=9, trial_s=1)


class PlainExperiments:
    def running_experiment(self, number):
        require(1 <= number <= len(self.experiments) and self.experiments[number - 1]["status"] == "running")
        return self.experiments[number - 1]

    def start_experiment(self, _body):
        require(sum(experiment["status"] == "running" for experiment in self.experiments) < 20)
        usage = dict.fromkeys(("at", "busy", "slots", "used_s", "capacity_s"), 0)
        self.experiments.append({"status": "running", "results": {}, "usage": usage, "adopted": None})

    def charge(self, number):
        usage = self.running_experiment(number)["usage"]
        elapsed_s = min(45, self.now - usage["at"])
        usage["used_s"] += usage["busy"] * elapsed_s
        usage["capacity_s"] += usage["slots"] * elapsed_s
        usage["at"] = self.now
        return usage

    def meter_experiment(self, body):
        self.charge(body.experiment).update(busy=body.busy, slots=body.slots)

    def discard_trials(self, body):
        experiment = self.running_experiment(body.experiment)
        experiment["results"] = {number: node for number, node in experiment["results"].items() if node != body.node}

    def end_experiment(self, body):
        self.charge(body.experiment)
        self.running_experiment(body.experiment)["status"] = body.status
        for name, job in list(self.active.items()):
            if job["task"].get("experiment") == body.experiment:
                self.cancel(commands.Cancel(job=name, reason=""))

    def adopt_variant(self, body):
        require(1 <= body.experiment <= len(self.experiments) and body.variant == 1)
        self.change_settings(body.change)
        self.experiments[body.experiment - 1]["adopted"] = self.revision


def view_experiments(state):
    return [
        {
            "status": experiment.status,
            "results": {str(number): result.node for number, result in experiment.results.items()},
            "usage": dict(experiment.usage),
            "adopted": experiment.adopted and experiment.adopted.revision,
        }
        for experiment in state.experiments.values()
    ]


def send_experiment_commands(machine, dice):
    machine.ask(commands.StartExperiment(plan=PLAN))
    number, node = len(machine.state.experiments) - dice.one((0, 0, 1)), machine.ready()
    for _ in range(3):
        task = TrialTask(**dict(DESIGN), experiment=number, number=dice.one((0, 1)))
        if job := machine.ask(commands.Enqueue(task=task, priority=5)):
            machine.ask(commands.Assign(job=job, node=node, session=machine.session(node)))
            outcome = TrialOutcome(counts=[(1, 1, 1) if dice.often() else dice.one(((1, 1, 2), (1, 2)))])
            machine.ask(commands.Complete(job=job, fence=machine.state.seq, outcome=outcome))
        change = commands.ChangeSettings(expected=dice.one((0, 1)), values={"a": 1}, by="me", source="set")
        bodies = (
            commands.ReportExperimentSlots(experiment=number, busy=1, slots=3),
            commands.DiscardNodeTrials(experiment=number, node=node),
            commands.EndExperiment(experiment=number, status="cancelled"),
            commands.AdoptVariant(experiment=number, variant=dice.one((1, 2)), change=change),
        )
        machine.ask(dice.one(bodies))
