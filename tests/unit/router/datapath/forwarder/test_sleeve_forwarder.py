from tests.fakes.sleeve_forwarder import ADDRESS_A as ADDRESS_A
from tests.fakes.sleeve_forwarder import KEY as KEY
from tests.fakes.sleeve_forwarder import A as A
from tests.fakes.sleeve_forwarder import B as B
from tests.fakes.sleeve_forwarder import C as C
from tests.fakes.sleeve_forwarder import Host as Host
