"""Operations whose subject is a volume: the conductor finds each kind that is declared in a file here."""
