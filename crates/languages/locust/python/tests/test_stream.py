import random
import unittest

from hyperscale_host.stream import Stream


class StreamTest(unittest.TestCase):
    def test_each_message_arrives_once_and_in_order(self):
        for seed in range(100):
            dice, ends, flying = random.Random(seed), [Stream(0), Stream(0)], []
            sent, received = [[], []], [[], []]
            for turn in range(2000):
                now, side = turn / 10, turn % 2
                if turn < 200 and dice.random() < 0.1:
                    sent[side].append(dice.randbytes(dice.choice([0, 1, 100, 100, 200_000])))
                    ends[side].send(sent[side][-1])
                if letter := ends[side].next_letter(now):
                    flying += [(1 - side, letter)] * dice.choice([0, 1, 1, 2])
                if flying and dice.random() < 0.7:
                    to, letter = flying.pop(dice.randrange(len(flying)))
                    received[1 - to] += ends[to].receive(now, letter)
            self.assertTrue(received == sent, seed)
            self.assertEqual([end.next_letter(999) for end in ends], [None, None], seed)
