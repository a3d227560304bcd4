-- Every common column type, with extreme values and values that a text dump changes.
CREATE DATABASE samples;
USE samples;
SET sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', time_zone = '+05:30';

CREATE TABLE numbers (id INT AUTO_INCREMENT PRIMARY KEY, a FLOAT, b DOUBLE, c FLOAT(12, 4), d DOUBLE(20, 6),
    e DECIMAL(65, 30), f TINYINT, g SMALLINT ZEROFILL, h MEDIUMINT, i BIGINT UNSIGNED, j BIT(64), k BIT(1), l BOOL);
INSERT INTO numbers VALUES (0, 1234567, 0.1e0 + 0.2e0, 151.215256, -0.01, 1 / 3, -128, 7, -8388608, ~0, ~0, 0, TRUE);
INSERT INTO numbers (a, b) VALUES (151.215256, PI()), (3.4028234e38, -1.7976931348623157e308), (1.4e-45, 5e-324),
    (0, 0), (-1e-60, -0e0), (NULL, NULL), (-1.2345678e-15, -1.2345678901234567e-15);
INSERT INTO numbers (id, a, b, c, d) SELECT 100 + seq, (RAND(1) - 0.5) * POW(10, seq % 70 - 35e0),
    (RAND(2) - 0.5) * POW(10, seq % 600 - 300e0), (RAND(3) - 0.5) * POW(10, seq % 9), (RAND(4) - 0.5) * POW(10, seq % 15)
    FROM seq_1_to_20000;

CREATE TABLE times (a DATE NOT NULL, b TIME(6), c DATETIME(6), d TIMESTAMP(6) NULL, e YEAR);
INSERT INTO times VALUES ('2020-02-30', '-838:59:59.999999', '9999-12-31 23:59:59.999999', '2021-10-31 02:30:00.5', 2155),
    (0, 0, 0, 0, 0), ('2020-00-00', NULL, NULL, NULL, NULL);

SET @bytes = (SELECT GROUP_CONCAT(CHAR(seq) SEPARATOR '') FROM seq_0_to_255);
CREATE TABLE strings (a CHAR(20), b VARCHAR(20), c TEXT CHARSET latin1, d TINYTEXT CHARSET cp932, e CHAR(4) CHARSET utf16,
    f BINARY(4), g VARBINARY(300), h BLOB, i JSON, j TEXT CHARSET cp1250, k MEDIUMTEXT) CHARSET utf8mb4;
INSERT INTO strings VALUES ('NULL', '😀 \\n\r\n\t''"  ', @bytes, x'8790ed40955c', '😀', 'a', @bytes, x'e25c6ee20a09f000',
    '{"a":  1.0}', @bytes, 'end of result'), ('', '', '', '', '', '', '', '', 'null', '', '');
INSERT INTO strings VALUES (), ();

CREATE TABLE others (a ENUM('', '2', '1'), b SET('2', '1'), c UUID, d INET6, e INET4, f GEOMETRY, g FLOAT INVISIBLE);
INSERT INTO others (a, b, c, d, e, f, g) VALUES
    ('invalid', 3, UUID(), '2001:db8::1:2:30', '192.0.2.1', ST_GeomFromText('POINT(0.1 151.215256)', 4326), 1234567),
    (1, 0, 'f47ac10b-58cc-4372-a567-0e02b2c3d479', '::ffff:192.0.2.1', NULL, NULL, NULL), (2, 1, NULL, NULL, NULL, NULL, 0);

-- In hexadecimal, this value is larger than the default max_allowed_packet.
CREATE TABLE large (a LONGBLOB);
INSERT INTO large VALUES (REPEAT(@bytes, 33000));

CREATE TABLE `Odd ``näme'; x` (`a``\ b` INT) PARTITION BY KEY (`a``\ b`) PARTITIONS 2;
INSERT INTO `Odd ``näme'; x` VALUES (1), (2), (2);

CREATE TABLE history (a FLOAT) WITH SYSTEM VERSIONING;
CREATE TABLE periods (a FLOAT, b TIMESTAMP(6) AS ROW START, c TIMESTAMP(6) AS ROW END, PERIOD FOR SYSTEM_TIME (b, c))
    WITH SYSTEM VERSIONING;
INSERT INTO history VALUES (1234567);
INSERT INTO periods (a) VALUES (1234567);
UPDATE history SET a = a + 1;
UPDATE periods SET a = a + 1;

CREATE SEQUENCE counter;
CREATE TABLE child (id INT DEFAULT NEXTVAL(counter), parent INT REFERENCES numbers (id));
CREATE TRIGGER shifted BEFORE INSERT ON child FOR EACH ROW SET NEW.parent = NEW.parent + 1;
INSERT INTO child (parent) VALUES (0);

CREATE TABLE computed (a FLOAT, b DOUBLE AS (a * 2) STORED, c DOUBLE AS (a * 3) VIRTUAL, d TEXT COMPRESSED);
INSERT INTO computed (a, d) VALUES (1234567, REPEAT('a', 200));
CREATE TABLE unused (a INT);
CREATE FUNCTION twice(a DOUBLE) RETURNS DOUBLE DETERMINISTIC RETURN a * 2;
CREATE VIEW doubled AS SELECT twice(a) FROM computed;
CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DO DELETE FROM unused;
