"""A request about the present must not read the rows of deleted servers. The work is counted, not timed."""

from contextlib import closing

from aged_cloud import AgedCloud
from test_page_cost import count_work

from tests import stores


def test_no_request_about_the_present_reads_the_history(tmp_path):
    costs = {}
    for deleted in (0, 3000):
        cloud, work = AgedCloud(tmp_path / str(deleted), deleted), []
        with closing(cloud.crowd.store):
            requests = cloud.answered_requests()  # This also fills the caches of tokens.
            count_work(cloud.crowd.store, work, work)
            for request in requests:
                work.clear()
                cloud.get(request)
                costs.setdefault(request, []).append(sum(work))
    assert len(costs) > 200
    slack = 20 if stores.kind() == "sqlite" else 500
    grown = [f"{request}: {new}, then {old}" for request, (new, old) in costs.items() if old > 1.3 * new + slack]
    assert not grown, "\n".join(grown)
