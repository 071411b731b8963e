# SPDX-License-Identifier: Apache-2.0
"""The rules of the fault suite accept true reports, and find planted false greens and false reds."""

import json
import unittest
from dataclasses import replace

from faults.claims import Answer
from faults.coverage import contradictions, omissions
from faults.judge import CENTRE, Harm, Outage, Truth, false_accusations, judge, relapses

A, B, OTHER = "s1/a", "s1/b", "s2/c"
HEALTHY = Truth(frozenset({CENTRE, A, B, OTHER}))
GREEN, RED, UNEXPLAINED = "false green", "false red", "cause not named"


def fault(harm, *targets, **observed):
    return replace(HEALTHY, harm=harm, targets=frozenset(targets), **observed)


def issue(code, subject):
    return {"code": code, "subject": subject, "message": f"{subject} has {code}"}


def server(name, **fields):
    site, node = name.split("/")
    return {"site": site, "node": node, **fields}


def route(view, observer, about="", **body):
    return Answer(view, observer, 200, json.dumps(body), about)


def status(observer, *issues):
    return route("/v1/status", observer, issues=issues)


def peers(observer, name, **fields):
    return route("/v1/peers", observer, issues=[], peers=[server(name, **{"state": "alive", **fields})])


def sites(observer, site, state, *issues):
    return route(
        "/v1/sites", observer, sites=[{"site": site, "state": state, "trouble": [{"issue": i} for i in issues]}]
    )


def content(observer, name, **fields):
    row = server(name, **{"phase": "active", **fields})
    return route("/v1/content", observer, channels=[{"channel": "kiosk", "own": row, "servers": []}])


def why(observer, about, code="in_step", subject=None, detail="text"):
    return route("/v1/why", observer, about, code=code, detail=detail, issue=issue(code, subject or about))


def metrics(observer, *lines, ready=1):
    return Answer("/metrics", observer, 200, "\n".join([f"mesh_ready {ready}", *lines]))


def site_metrics(alive=2, trouble=0, observer=CENTRE, site="s1"):
    values = {"servers": 2, "servers_alive": alive, "trouble": trouble}
    return metrics(observer, *(f'mesh_site_{name}{{site="{site}"}} {value}' for name, value in values.items()))


def verdict(truth, *answers):
    return [(finding.kind, finding.subject) for finding in judge(answers, truth)]


GREEN_VIEWS_OF_A = [
    status(A),
    status(B),
    peers(CENTRE, A),
    peers(CENTRE, A, health={"state": "ok", "issues": []}),
    sites(CENTRE, "s1", "well"),
    why(CENTRE, A),
    why(B, A, "relayed"),
    metrics(A),
    site_metrics(),
    Answer("check", B, 0, "OK"),
    Answer("check --fleet", CENTRE, 0, "OK"),
    Answer("sites", CENTRE, 0, '{"sites": []}'),
    Answer("peers", B, 0, '{"peers": [], "issues": []}'),
]
RED_VIEWS_OF_A = [
    status(B, issue("behind", A)),
    peers(CENTRE, A, state="suspect"),
    peers(CENTRE, A, trouble=["unsent"]),
    peers(CENTRE, A, health={"state": "unknown", "issues": []}),
    sites(CENTRE, "s1", "behind"),
    why(CENTRE, A, "behind"),
    content(CENTRE, A, phase="fetching"),
    metrics(A, 'mesh_trouble{code="unsent"} 1'),
    site_metrics(alive=1),
    site_metrics(trouble=1),
    Answer("check", A, 1, "WARNING"),
    Answer("check --fleet", CENTRE, 2, "CRITICAL"),
    Answer("/v1/status", A, None, ""),
    Answer("status", A, 69, "meshctl: no response"),
]


class FalseGreenTests(unittest.TestCase):
    def test_green_views_of_a_healthy_mesh_pass(self):
        self.assertEqual(verdict(HEALTHY, *GREEN_VIEWS_OF_A, content(CENTRE, A), Answer("/readyz", A, 200, "")), [])

    def test_each_view_that_calls_an_unwell_server_well(self):
        truths = {
            "has the fault": fault(Harm.AILING, A),
            "is cut off": fault(Harm.ISOLATED, A),
            "lacks a price": fault(Harm.MASKED, A, stuck={A: "its price has not arrived"}),
            "takes no order": fault(Harm.SLOWED, A, refusing={A: "no response"}),
        }
        for name, truth in truths.items():
            for answer in GREEN_VIEWS_OF_A:
                with self.subTest(name, view=answer.view, observer=answer.observer):
                    self.assertIn((GREEN, A), verdict(truth, answer))

    def test_a_finding_names_the_view_the_server_and_what_it_said(self):
        (finding,) = judge([Answer("check --fleet", CENTRE, 0, "OK - 3 sites")], fault(Harm.BROKEN, A))
        said = "false green: 'check --fleet' at hq/centre said \"exit code 0: OK - 3 sites\" of s1/a"
        self.assertEqual(str(finding), f"{said}, but it has the fault")

    def test_a_view_vouches_only_for_its_scope(self):
        offline = fault(Harm.ISOLATED, A, B)
        self.assertEqual(verdict(offline, Answer("check", CENTRE, 0, "OK"), Answer("check --fleet", OTHER, 0, "")), [])
        self.assertEqual(verdict(offline, Answer("check --fleet", CENTRE, 0, "OK")), [(GREEN, A), (GREEN, B)])

    def test_a_shop_that_is_cut_off_cannot_vouch_for_the_centre(self):
        self.assertEqual(verdict(fault(Harm.ISOLATED, A, B), sites(A, "hq", "well")), [(GREEN, CENTRE)])

    def test_a_masked_fault_may_be_shown_or_not(self):
        self.assertEqual(verdict(fault(Harm.MASKED, A), *GREEN_VIEWS_OF_A, *RED_VIEWS_OF_A), [])

    def test_an_old_release_is_green_only_where_the_new_one_cannot_be_known(self):
        offline = fault(Harm.ISOLATED, A, B, outdated=frozenset({A, B}))
        self.assertEqual(verdict(offline, content(CENTRE, A)), [(GREEN, A)])
        self.assertEqual(verdict(offline, content(CENTRE, A, state="current")), [(GREEN, A)])
        self.assertEqual(verdict(offline, peers(CENTRE, A, state="away", content="ok")), [(GREEN, A)])
        self.assertEqual(verdict(offline, content(CENTRE, A, state="behind"), content(B, A)), [])

    def test_only_the_centre_observes_its_own_releases(self):
        truth = fault(Harm.OUTDATED, CENTRE, outdated=frozenset({CENTRE}))
        self.assertEqual(verdict(truth, sites(A, "hq", "well")), [])
        self.assertEqual(verdict(truth, sites(CENTRE, "hq", "well")), [(GREEN, CENTRE)])

    def test_readiness_follows_writes(self):
        ready, unready = Answer("/readyz", A, 200, ""), Answer("/readyz", A, 503, "")
        hung, offline = fault(Harm.BROKEN, A, refusing={A: "no response"}), fault(Harm.ISOLATED, A)
        self.assertEqual((verdict(hung, ready), verdict(hung, unready)), ([(GREEN, A)], []))
        self.assertEqual((verdict(offline, ready), verdict(offline, unready)), ([], [(RED, A)]))


class FalseRedTests(unittest.TestCase):
    def test_red_views_of_an_unwell_server_pass(self):
        self.assertEqual(verdict(fault(Harm.BROKEN, A), *RED_VIEWS_OF_A), [])

    def test_each_alarm_in_a_healthy_mesh(self):
        for answer in RED_VIEWS_OF_A:
            with self.subTest(view=answer.view, text=answer.text):
                self.assertEqual([kind for kind, _ in verdict(HEALTHY, answer)], [RED])

    def test_blaming_the_neighbour_of_the_faulty_server(self):
        hung = fault(Harm.BROKEN, A, codes={"disk_stalled"})
        self.assertEqual(verdict(hung, status(A, issue("behind", B))), [(RED, B)])
        self.assertEqual(verdict(hung, why(A, B, "disk_stalled", subject=A)), [])

    def test_a_victim_may_be_stuck_but_not_accused(self):
        truth = fault(Harm.BROKEN, CENTRE, stuck={A: "its order has not arrived"})
        self.assertEqual(verdict(truth, status(A, issue("unsent", A))), [])
        self.assertEqual(verdict(truth, status(A, issue("disk_full", A))), [(RED, A)])

    def test_unreachable_is_true_only_across_the_cut(self):
        offline = fault(Harm.ISOLATED, A, B)
        self.assertEqual(verdict(offline, peers(CENTRE, B, state="away"), peers(A, CENTRE, state="away")), [])
        self.assertEqual(verdict(offline, peers(A, B, state="away")), [(RED, B)])

    def test_a_shop_that_lists_another_shops_server(self):
        self.assertEqual(verdict(HEALTHY, peers(A, OTHER)), [(RED, OTHER)])

    def test_a_link_to_another_shop_is_listed_without_a_verdict(self):
        unknown = {"state": "unknown", "issues": [issue("not_observed", OTHER)]}
        linked = peers(A, OTHER, health=unknown)
        self.assertEqual(verdict(HEALTHY, linked), [])
        self.assertEqual(contradictions([linked, Answer("check --fleet", A, 0, "OK")], HEALTHY), [])
        for answer in (
            peers(A, OTHER, health={"state": "ok", "issues": []}),
            peers(A, OTHER, health=unknown, state="away"),
            peers(CENTRE, OTHER, health=unknown),
        ):
            with self.subTest(observer=answer.observer, text=answer.text):
                self.assertEqual(verdict(HEALTHY, answer), [(RED, OTHER)])

    def test_a_former_member_may_be_listed_but_raises_no_alarm(self):
        truth = replace(HEALTHY, members=HEALTHY.members - {B})
        self.assertEqual(verdict(truth, peers(CENTRE, B, state="revoked")), [])
        self.assertEqual(verdict(truth, peers(CENTRE, B, state="away")), [(RED, B)])

    def test_no_delay_excuses_an_accusation(self):
        truth = fault(Harm.AILING, A, codes={"clock_wrong"})
        answer = status(A, issue("clock_wrong", A), issue("clock_wrong", CENTRE), issue("link_blocked", B))
        self.assertEqual([finding.subject for finding in false_accusations([answer], truth)], [CENTRE])
        replaced = status(A, issue("replaced", CENTRE))
        self.assertEqual(len(false_accusations([replaced], fault(Harm.NONE, CENTRE))), 1)

    def test_a_target_may_not_be_accused_of_another_fault(self):
        truth = fault(Harm.BROKEN, A, codes={"disk_stalled"})
        self.assertEqual(verdict(truth, status(B, issue("disk_read_only", A))), [(RED, A)])
        self.assertEqual(verdict(fault(Harm.ISOLATED, A), status(B, issue("no_descriptors", A))), [(RED, A)])


class SurveyTests(unittest.TestCase):
    def missing(self, *answers, silenced=frozenset({CENTRE, B, OTHER})):
        return [finding.detail for finding in omissions(answers, fault(Harm.BROKEN, A), silenced)]

    def test_a_server_must_respond_unless_its_fault_silences_it(self):
        self.assertEqual(self.missing(), ["did not respond"])
        self.assertEqual(self.missing(silenced=HEALTHY.members), [])

    def test_a_view_must_give_a_result(self):
        self.assertEqual(self.missing(status(A), Answer("/readyz", A, 503, ""), Answer("check", A, 2, "CRITICAL")), [])
        for view, code, text in [
            ("/v1/status", 500, "{}"),
            ("sites", -4, ""),
            ("peers", 1, "error"),
            ("check", 69, ""),
        ]:
            with self.subTest(view):
                self.assertEqual(self.missing(Answer(view, A, code, text)), [f"failed with {code}: {text}"])

    def test_a_list_must_cover_its_scope(self):
        self.assertEqual(self.missing(peers(A, A), sites(A, "hq", "well")), [f"omits {s}" for s in (CENTRE, B, "s1")])

    def test_views_of_one_observer_must_agree(self):
        def disputed(*answers):
            return [finding.subject for finding in contradictions(answers, fault(Harm.MASKED, A))]

        alarm = status(CENTRE, issue("behind", A))
        self.assertEqual(disputed(alarm, sites(CENTRE, "s1", "well")), [A])
        self.assertEqual(disputed(alarm, sites(B, "s1", "well")), [])
        well, critical = Answer("sites", CENTRE, 0, '{"sites": []}'), Answer("check --fleet", CENTRE, 2, "CRITICAL")
        self.assertEqual(disputed(well, critical), ["the fleet"])

    def test_a_view_may_not_fall_back(self):
        green, red = sites(CENTRE, "s1", "well"), status(A, issue("behind", B))
        self.assertEqual([finding.kind for finding in relapses([green, red], fault(Harm.BROKEN, A))], [GREEN])
        self.assertEqual([finding.kind for finding in relapses([green, red], HEALTHY)], [RED])


class CauseTests(unittest.TestCase):
    def test_every_server_names_a_hosts_fault(self):
        truth = fault(Harm.BROKEN, A, cause="disk", codes={"disk_stalled"})
        self.assertEqual(verdict(truth, why(A, A, "disk_stalled"), why(CENTRE, A, "disk_stalled")), [])
        self.assertEqual(verdict(truth, why(A, A, "disk_stalled"), why(CENTRE, A, "behind")), [(UNEXPLAINED, A)])

    def test_one_affected_server_names_a_network_fault(self):
        truth = fault(Harm.ISOLATED, A, B, cause="portal")
        vague, exact = why(B, CENTRE, "unreachable"), why(A, CENTRE, "unreachable", detail="a captive portal")
        self.assertEqual(verdict(truth, vague, exact), [])
        self.assertEqual(verdict(truth, vague), [(UNEXPLAINED, CENTRE)])


class CopiedObserverTests(unittest.TestCase):
    COPIED = fault(Harm.BROKEN, B, codes=frozenset({"copied"}))

    def test_only_the_copied_server_may_lose_contact_with_its_neighbour(self):
        self.assertEqual(verdict(self.COPIED, peers(B, A, state="suspect")), [])
        self.assertEqual(verdict(self.COPIED, peers(CENTRE, A, state="suspect")), [(RED, A)])
        self.assertEqual(verdict(fault(Harm.BROKEN, B), peers(B, A, state="suspect")), [(RED, A)])

    def test_it_may_not_accuse_the_neighbour_or_call_itself_well(self):
        for code in ("copied", "away", "ticket_reused", "behind"):
            self.assertEqual(verdict(self.COPIED, status(B, issue(code, A))), [(RED, A)], code)
        self.assertEqual(verdict(self.COPIED, status(B)), [(GREEN, B)])

    def test_only_the_copied_server_may_lose_the_centre(self):
        for observer, expected in ((B, []), (A, [(RED, "hq"), (RED, CENTRE)])):
            self.assertEqual(verdict(self.COPIED, sites(observer, "hq", "dark", issue("away", CENTRE))), expected)
            health = {"state": "issues", "issues": [issue("away", CENTRE)]}
            answers = [peers(observer, CENTRE, state="away", health=health), peers(observer, CENTRE)]
            self.assertEqual(bool(verdict(self.COPIED, *answers)), bool(expected))
            self.assertEqual(bool(contradictions(answers, self.COPIED)), bool(expected))

    def test_it_may_call_no_other_site_dark(self):
        self.assertEqual(verdict(self.COPIED, sites(B, "s2", "dark")), [(RED, "s2")])

    def test_it_may_raise_no_other_alarm_about_the_centre(self):
        answer = sites(B, "hq", "troubled", issue("behind", CENTRE))
        self.assertEqual(verdict(self.COPIED, answer), [(RED, "hq"), (RED, CENTRE)])

    def test_its_metrics_may_show_the_centre_as_dark_but_not_as_troubled(self):
        for observer, alive, is_false in ((B, 0, False), (A, 0, True), (B, 2, True)):
            answer = site_metrics(alive, 1, observer, "hq")
            self.assertEqual((RED, "hq") in verdict(self.COPIED, answer), is_false, (observer, alive))

    def test_it_may_not_show_issues_of_its_neighbour(self):
        self.assertEqual(verdict(self.COPIED, peers(B, A, health={"state": "issues", "issues": []})), [(RED, A)])

    def test_only_a_lone_server_may_change_any_verdict_on_the_centre_between_two_requests(self):
        answers = [status(B, issue("sync_pending", CENTRE)), peers(B, CENTRE)]
        self.assertEqual(len(contradictions(answers, self.COPIED)), 1)
        self.assertEqual(contradictions(answers, replace(self.COPIED, members=frozenset({CENTRE, B}))), [])

    def test_only_its_suspicion_of_a_neighbour_may_differ_from_one_request_to_the_next(self):
        for observer, state, count in ((B, "suspect", 0), (B, "away", 1), (CENTRE, "suspect", 1)):
            answers = [peers(observer, A, state=state), peers(observer, A)]
            self.assertEqual(len(contradictions(answers, self.COPIED)), count)


class TillTests(unittest.TestCase):
    REFUSED = replace(HEALTHY, lost_sales={A: "status 401"})

    def test_each_view_that_calls_a_server_well_although_it_refuses_the_till(self):
        for answer in GREEN_VIEWS_OF_A:
            with self.subTest(view=answer.view, observer=answer.observer):
                self.assertEqual(verdict(self.REFUSED, answer), [(GREEN, A)])

    def test_that_server_may_be_ready_and_reported_but_its_neighbour_is_well(self):
        self.assertEqual(verdict(self.REFUSED, Answer("/readyz", A, 200, ""), *RED_VIEWS_OF_A), [])
        self.assertEqual(verdict(self.REFUSED, status(A, issue("behind", B))), [(RED, B)])

    def test_a_symptom_is_true_only_where_the_fault_may_stop_the_till(self):
        for truth, innocent in [
            (fault(Harm.NONE, A), [A, B, OTHER]),
            (fault(Harm.ISOLATED, A, B), [A, B, OTHER]),
            (fault(Harm.BROKEN, A), [B, OTHER]),
            (fault(Harm.AILING, A, outage=Outage.TARGET), [B, OTHER]),
            (fault(Harm.ISOLATED, A, outage=Outage.SITE), [OTHER]),
        ]:
            for code in ("requests_refused", "requests_slow"):
                answer = status(CENTRE, *(issue(code, name) for name in (A, B, OTHER)))
                self.assertEqual([finding.subject for finding in false_accusations([answer], truth)], innocent)

    def test_a_warning_needs_its_own_fault(self):
        for code in ("restarting", "token_expiring", "settings_invalid", "incident", "url_failing"):
            answer = status(A, issue(code, A))
            self.assertEqual(verdict(fault(Harm.BROKEN, A), answer), [(RED, A)])
            self.assertEqual(verdict(fault(Harm.BROKEN, A, codes={code}), answer), [])


class SiteTests(unittest.TestCase):
    DAMAGED = fault(Harm.DAMAGED, A, codes={"incident"})

    def test_a_split_shop_is_unwell_but_in_contact_with_the_centre(self):
        truth = fault(Harm.SPLIT, A, B)
        self.assertEqual(verdict(truth, sites(CENTRE, "s1", "well")), [(GREEN, A), (GREEN, B)])
        self.assertEqual(verdict(truth, peers(A, B, state="away"), peers(A, CENTRE)), [])
        self.assertEqual(verdict(truth, peers(CENTRE, B, state="away")), [(RED, B)])
        self.assertEqual(verdict(truth, status(A)), [(GREEN, B)])
        self.assertTrue(truth.must_get_releases(A))

    def test_a_damaged_site_is_unwell_even_after_its_server_has_gone(self):
        for truth in (self.DAMAGED, replace(self.DAMAGED, members=HEALTHY.members - {A})):
            for answer in (sites(CENTRE, "s1", "well"), site_metrics(), status(B), Answer("check", B, 0, "OK")):
                self.assertEqual(verdict(truth, answer), [(GREEN, "s1")])
            self.assertEqual(verdict(truth, sites(CENTRE, "s1", "troubled", issue("incident", A))), [])

    def test_damage_concerns_neither_other_sites_nor_the_health_of_a_server(self):
        answers = [peers(CENTRE, A), status(CENTRE, issue("incident", A)), Answer("check --fleet", OTHER, 0, "OK")]
        self.assertEqual(verdict(self.DAMAGED, *answers) + contradictions(answers, self.DAMAGED), [])
        for name in (A, B):
            self.assertEqual(verdict(self.DAMAGED, status(CENTRE, issue("behind", name))), [(RED, name)])
        for name in (B, OTHER):
            self.assertEqual(verdict(self.DAMAGED, status(CENTRE, issue("incident", name))), [(RED, name)])

    def test_the_centre_lists_the_cause_under_the_right_site(self):
        truth = fault(Harm.ISOLATED, A, headline="stock")
        exact, vague = issue("stock_stranded", A), issue("away", A) | {"advice": "check the stock"}
        self.assertEqual(verdict(truth, sites(CENTRE, "s1", "partly", vague, exact)), [])
        self.assertEqual(verdict(truth, sites(CENTRE, "s1", "partly", vague)), [(UNEXPLAINED, "s1")])
        self.assertIn((UNEXPLAINED, "s1"), verdict(truth, sites(CENTRE, "s2", "partly", exact)))
